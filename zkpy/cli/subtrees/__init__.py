"""The parts of `zkpy dump` and `zkpy load`.

dump_file.py  the format of a dump
plan.py       compares a dump with the ensemble, and decides what a load writes
"""
