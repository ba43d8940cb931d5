"""The parts of perf/overload."""
