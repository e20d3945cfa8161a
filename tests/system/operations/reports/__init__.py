"""What the step `report_degraded` runs.

  table    every command of the binary: how to run it as a report, or why it is none
  fixture  topics, groups and transactional ids on every broker and coordinator, for the reports to show

A report first runs in the healthy cluster. In the degraded one it must show the same facts, or say that it cannot: by
a warning that the result is incomplete, or by failing with a message.
"""
