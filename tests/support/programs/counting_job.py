"""counting_job.py NAME: count slowly until NAME.stop exists. Each number goes to standard output, and to the file NAME.steps.

Two copies that ran at once, or one that went back to a checkpoint, would write a number into that file twice.
"""

import os
import sys
import time
from pathlib import Path

name, number = sys.argv[1], 0
print(os.getpid(), flush=True)
while not Path(f"{name}.stop").exists():
    number += 1
    with Path(f"{name}.steps").open("a") as steps:
        steps.write(f"{number}\n")
    print(number, flush=True)
    time.sleep(1)
print("end", flush=True)
