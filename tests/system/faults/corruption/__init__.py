"""The parts of `tests/system/faults/corruption-rounds`: the matrix, the workload and one round."""
