"""Every client by every way to log in: `tests/system/clients/client-matrix --security`."""
