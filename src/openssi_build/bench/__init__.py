"""`inv bench`: each module measures one part against named peers in the same run and prints the table.

No time, size or ratio makes a bench fail. A program that fails and a wrong result raise Error.
"""
