"""The rules to break. Each file in this folder guards one promise."""

import importlib
import pkgutil

RULES = [rule for file in pkgutil.iter_modules(__path__) for rule in importlib.import_module(f"{__name__}.{file.name}").RULES]
