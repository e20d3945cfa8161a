"""Parts of the test of the web console (`tests/system/clients/page`)."""
