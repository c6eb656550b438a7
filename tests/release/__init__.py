"""What a release consists of: `cargo install`, the files of .ci/release for all architectures, and what .ci/publish does with them.

.ci/release always writes to the same folder, so these tests run without workers.
"""
