# The three programs of openssi-migrate that cannot be Python, into OUT.
OUT ?= .
PROGRAMS = $(OUT)/become $(OUT)/placeholders $(OUT)/stand-in

all: $(PROGRAMS)

$(OUT)/%: %.c
	mkdir -p $(OUT)
	$(CC) $(CPPFLAGS) $(CFLAGS) -Wall -Wextra $(LDFLAGS) -o $@ $<
