"""Real nodes, processes and a faulty proxy for the tests of the Python client."""
