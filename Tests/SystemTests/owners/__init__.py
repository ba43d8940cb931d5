"""Holds real nodes to the seven rules of docs/access.md, in random histories of changes.

    model     what the accepted changes permit; written from the manual, without I/O
    judge     compares what happened with the model
    site      the nodes, and their faults
    agents    the owners' services, which tell who they are and what they received
    visitors  probes, logins, and streams that stay open
    watch     probes during a step, and the visits that no moment of it permits
    changes   what operators and owners do, to both the site and the model
    machine   the steps, and the check after each one
    doors     TLS and UDP services, and a stranger who tries one address
    ways      more steps and checks: `piko explain NAME`, and the report of each change
    histories draws, plays and shortens lists of steps

The model does not predict refusals. A refused change leaves the model as it was, so every probe must stay as it was too.
"""
