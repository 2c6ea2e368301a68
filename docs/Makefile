# Every form of the documents, from one source each: make OUT=DIRECTORY [all|man]
#
# NAME.md becomes html/NAME.html, pdf/NAME.pdf and text/NAME; man/NAME.SECTION.md becomes man/NAME.SECTION and html/NAME.SECTION.html.
OUT ?= ../out/docs
# The links of a PDF are absolute: to where the package puts the documents, not to where they were made.
INSTALLED := file:///usr/share/doc/openssi
documents := $(basename $(wildcard *.md))
manuals := $(sort $(basename $(notdir $(wildcard man/*.md))))
# A link from one document to another is written to its source, NAME.md.
pandoc := pandoc --from=markdown --standalone --lua-filter=links.lua
to_html := $(pandoc) --to=html5 --toc --no-highlight --embed-resources --template=page.html --lua-filter=navigation.lua --metadata=manuals='$(manuals)'
html_parts := index.md links.lua navigation.lua page.html style.css

all: man html $(documents:%=$(OUT)/pdf/%.pdf) $(documents:%=$(OUT)/text/%)
man: $(manuals:%=$(OUT)/man/%)
html: $(documents:%=$(OUT)/html/%.html) $(manuals:%=$(OUT)/html/%.html)

$(OUT)/html $(OUT)/pdf $(OUT)/text $(OUT)/man:
	mkdir -p $@

$(OUT)/man/%: man/%.md | $(OUT)/man
	pandoc --from=markdown --standalone --to=man --output=$@ $<

$(OUT)/html/%.html: %.md $(html_parts) | $(OUT)/html
	$(to_html) --output=$@ $<

$(OUT)/html/%.html: man/%.md $(html_parts) | $(OUT)/html
	$(to_html) --output=$@ $<

# All by one call: WeasyPrint takes as long to start as to make one.
$(documents:%=$(OUT)/pdf/%.pdf) &: $(documents:%=$(OUT)/html/%.html) pdf.py | $(OUT)/pdf
	python3 pdf.py $(INSTALLED)/html/ $(OUT)/pdf $(sort $(filter %.html,$^))

$(OUT)/text/%: %.md links.lua | $(OUT)/text
	$(pandoc) --to=plain --columns=79 --output=$@ $<

.PHONY: all html man
