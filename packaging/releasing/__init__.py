"""Builds the files of a release, for `scripts/release`, `publish`, `package` and `image`.

Their tests are in `tests/system/containers` and `tests/system/publishing`. From the tests this package takes only the
training load of `pgo`, and the paths and package installers of `harness`, so that both share one cache and its lock."""
