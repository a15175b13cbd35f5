"""Starts the daemons, runs the probes and compares their results."""
