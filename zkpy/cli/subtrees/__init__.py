"""The parts of `zkpy dump` and `zkpy load`.

dump_file.py  the format of a dump
pipeline.py   reads and writes many znodes with few round trips, in bounded memory
plan.py       compares a dump with the ensemble, and decides what a load writes
"""
