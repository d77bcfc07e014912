"""What the recipes cost.

budget.md       requests, serial round trips and log writes of each ordinary operation
operations      the operations of that table
stage           clients and a server in simulated time, which count the costs
test_budget     checks the table
__main__        measures processor time with a real server
"""
