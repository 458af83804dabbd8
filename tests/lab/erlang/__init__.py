"""The cluster of Erlang nodes that the netsplits and failover suites share."""
