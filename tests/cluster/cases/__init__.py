"""Each file here is imported, which adds its functions with `@case` to the suite."""
