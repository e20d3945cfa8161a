"""What `tests/system/clients/tools-vs-kafka` is made of: the cluster that both kinds of tools are asked about, the cases,
how answers are compared, and why some differ."""
