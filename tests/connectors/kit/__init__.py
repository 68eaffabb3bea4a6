"""The harness of the connector tests: database servers, deployed sources, and the workload with kills."""
