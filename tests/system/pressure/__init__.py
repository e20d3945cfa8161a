"""Overload of three nodes, beside a quiet client that should not notice it.

A case is one or more pressures under any number of conditions: `catch-up+committers@quarter-core`.

| module | job |
|---|---|
| `cases` | the names, the sample and the matrix |
| `runner`, `watch`, `verdicts` | run a case, observe the nodes, and judge |
| `bench`, `saturation` | tests/bench/pressure |
| `deployment`, `conditions`, `cgroups`, `freezer` | the nodes, of Vltava or Kafka, and their limits |
| `quiet`, `quiet_client` | the quiet client: librdkafka in a process of its own |
| `load`, `connection`, `wire` | what all pressures share |
| `consumers`, `producers`, `groups`, `storms`, `background`, `soak` | the pressures |
| `delays`, `delay_cases`, `network`, `syncs` | tests/bench/delays: failovers with slow disks, names and links |

Pressures send encoded requests and discard the records of responses in the kernel. Hundreds of real clients would
use more CPU than the nodes, and measure the host's scheduler.
"""
