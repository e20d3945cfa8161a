"""A seeded model test of clients, operators and faults in combination, on real processes.

Undelete, the balancer, recovery, mirrors and repair have no counterpart in Apache Kafka to compare with, and their
faults show when two of them meet. The oracle is therefore a model of what the manual promises.

  script      a cluster layout and a list of steps, as text; the registry of steps
  search      a script from a seed, and a shorter one from a failure (Hypothesis)
  model       what users were promised; no I/O
  deployment  processes, disks and the command-line tools
  store       the bucket: a directory, or a double of S3
  client      Kafka requests, each sent once
  browser     the console's forms, as a browser submits them
  member      a member of a consumer group, as a process
  watch       stalls and elections that no step has asked for
  world       all of those together: retries, the current faults, and violations
  checks      the cluster against the model
  overload    clients that keep the brokers short of memory while the steps run
  overlap/    faults, commands and clients at the same time, within one step
  slow        slow syncs, look-ups and links, for that step
  reports/    every reporting command, and something for it to show
  scratch     topics of those steps, which the model does not know
  history     the same run for `vltava histcheck`, as a second opinion
  steps/      what clients, operators and faults do, by subject
  isolation   the namespaces of one run
  runner      the command line

Rules for steps:
- A step is valid in every state: it raises `Skip`, before it has changed anything, where it does not apply. So every
  subsequence of a script is a script, and shrinking needs no knowledge of steps.
- Steps run one at a time, and retry until their outcome is known, which keeps the model exact. Faults, transactions,
  moves, mirrors and group members outlast the step that began them: that is where features meet. Concurrent producers
  run within a step, and their records join the model when it ends. So do the faults and commands of `overlap`.
- Up to two nodes are faulty, and a step heals them only if it cannot go on otherwise. No fault destroys the last copy
  of a record, so no promise is ever void.
- A step that asks a tool for an all-clear does not heal first, and at once does the worst that the answer permits. In a
  degraded cluster a refusal is right too.
- A failure never depends on the speed of the machine, except through `--patience` and `watch.Stopwatch`.

A script is generated before it runs. With Hypothesis's `RuleBasedStateMachine` the choice of a step would depend on
the state of real processes, and a seed would not give the same script twice.
"""
