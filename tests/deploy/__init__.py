"""The Helm chart with all kinds of values, and the documents' commands that build and deploy. No cluster is needed."""
