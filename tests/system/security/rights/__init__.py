"""Who may do what, for `tests/system/security/authorisation-matrix`: the messages, the requests, and the two sides that are asked."""
