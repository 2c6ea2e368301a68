#!/usr/bin/python3
"""An MPI program that needs no compiler: each process prints the sum of the numbers of all nodes that take part."""

import ctypes
from pathlib import Path

WORLD, INT, SUM = 0x44000000, 0x4C000405, 0x58000003  # of MPICH's ABI
mpi = ctypes.CDLL("libmpich.so.12", ctypes.RTLD_GLOBAL)
mpi.MPI_Init(None, None)
own, total = ctypes.c_int(int(Path("/run/ssi/nodenum").read_text())), ctypes.c_int()
mpi.MPI_Allreduce(ctypes.byref(own), ctypes.byref(total), 1, INT, SUM, WORLD)
print(f"node {own.value}: sum {total.value}")
mpi.MPI_Finalize()
