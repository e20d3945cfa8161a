"""The scenarios of `registry/rounds`. Each module lists its `CASES`, and each case gets a `Lab` of its own."""
