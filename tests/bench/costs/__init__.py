"""The CPU of a broker, path by path, for tests/bench/paths.

| module | job |
|---|---|
| `rows` | the list of paths |
| `reads`, `writes`, `groups`, `connections`, `background` | the paths |
| `server`, `records` | what they share: topics, the CPU meter, batches, and checked reads |
| `runner`, `report` | the warm-up and the alternating runs; the table |

A path is an asynchronous generator. It prepares a server, and then yields the `Cost` of one run after the other.
It checks a run's work before it yields, because an error response is cheaper than the work.

Paths send encoded requests. A real client batches more for a slower broker, so the brokers would not get the same work.
"""
