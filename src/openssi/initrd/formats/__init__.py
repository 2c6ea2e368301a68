"""The file formats inside a boot image: cpio, its compression, ELF."""
