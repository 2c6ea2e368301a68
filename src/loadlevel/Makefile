# The library, into OUT. Programs with AddressSanitizer that is linked dynamically refuse to start when another library comes before
# theirs, unless its name has "libasan.so" in it; those with it linked statically refuse to start when a mapped file has such a name.
# So programs load it by a link: the first look at the link's name, the others at that of the file.
# It is small and loaded by every program: two segments, no start files. Its loops must not become calls of the C library.
OUT ?= .
LIBRARY = $(OUT)/loadlevel.so

$(OUT)/beside-libasan.so: $(LIBRARY)
	ln -sf loadlevel.so $@

$(LIBRARY): loadlevel.c
	mkdir -p $(OUT)
	$(CC) $(CPPFLAGS) $(CFLAGS) -Wall -Wextra -fPIC -fvisibility=hidden -shared -nostartfiles $(LDFLAGS) \
	    -fno-tree-loop-distribute-patterns -fno-delete-null-pointer-checks -Wl,-z,noseparate-code -Wl,-z,defs -o $@ $<
