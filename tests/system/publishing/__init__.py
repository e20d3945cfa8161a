"""The image and the chart of a release, on their way to a registry: `scripts/release --image` and `scripts/publish`."""
