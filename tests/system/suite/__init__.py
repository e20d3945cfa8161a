"""The system tests under pytest. tests/README.md says how to run and to add one."""
