"""Checks each promise of the manual after every transition of a cluster. Tests/README.md says how to add one.

table/       the promises
promise      what they have in common
transitions  what happens to nodes and agents
run          crosses the two on one cluster
site         that cluster, and how settings reach it
owners       the operator, users and tenants, each with a real agent
sessions     visitors who log in
visits       visitors, their open streams, and the service that answers them
"""
