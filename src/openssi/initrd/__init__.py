"""The initrd of netbooted nodes: its content, its assembly, and a reader of any initrd.

The modules that mkinitrd imports use NamedTuples, since importing dataclasses takes a tenth of its run, and have no
``from __future__ import annotations`` beside them, since each annotation would be compiled.
"""
