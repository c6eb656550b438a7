"""The manual's examples and procedures, the README's picture, the clients, the completion, the alerts and the dashboard."""
