"""What can be checked without running the program: lints, types, rustdoc, the purity of the core, and the crates."""
