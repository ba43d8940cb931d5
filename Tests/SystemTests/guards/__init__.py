"""Tries every guard at every way in. Tests/README.md says how to add one.

    needs     what a visitor can bring, and what a cell of the table demands
    table     the rows: each guard, and who gets in; written from the manual
    ways      the columns: each way in, and how a visitor takes it
    owners    the operator, users, tenants and devices, and the tokens that their services may get
    services  what answers behind the agents
    site      a cluster that has one owner, agent and set of endpoints for each row
    visits    what one visitor sends at one way
    judge     compares a visit with the table, and `piko explain` with the visits
"""
