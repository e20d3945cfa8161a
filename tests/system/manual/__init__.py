"""Tests that run the commands of the manual as they are printed."""
