"""Other people's programs as clients: those derived from OpenAPI, OpenFeature, proxies, a browser, gunicorn and uWSGI."""
