"""Whether a test may judge a time: beside other tests, a slow response says nothing about the server."""
import os


def is_alone() -> bool:
    """False if the runner has started this program beside other tests."""
    return os.environ.get("TEST_SHARES_HOST") != "1"
