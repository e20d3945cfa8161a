"""What runs at the same time within the step `overlap`, and within those of `steps.disturbed`.

  turmoil   nodes are killed, stopped, frozen and started, and nothing waits for them
  commands  changes by the command-line tools, in the background, and what their exit codes promise
  operation one long command, which is killed and repeated, and faults of a second cluster
  traffic   an idempotent and a transactional producer of librdkafka

The step ends with a healed cluster and with every outcome known, so the model is exact again for the next one.
"""
