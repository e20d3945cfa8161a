"""Tests of `scripts/publish` against a local registry, and of the workflows."""
