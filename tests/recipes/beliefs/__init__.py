"""Shows that no two programs believe at once that they hold a lock, lead, or own a partition.

believer.py  a program that uses the recipes, and writes down what it believes
tasks.py     its part in asyncio
checker.py   finds beliefs that contradict each other
storm.py     three such programs and three servers, under faults that a seed chooses
"""
