"""Load levelling: on which node a program starts."""
