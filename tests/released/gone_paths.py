"""Puts a stand-in at each path of the release's deploy/ that is gone, which lists what the changelog names as its replacement.

Usage: tests/released/gone_paths.py RELEASED-DEPLOY COPY-OF-DEPLOY    Needs PyYAML.
"""

import os
import shutil
import sys
from pathlib import Path

import yaml

INSTALLS = {"component": ["sidecar", "budget"], "statefulset": ["statefulset/sidecar", "budget"], "daemonset": ["daemonset/sidecar"]}
PART_OF_EVERY_INSTALL = {"ready", "encryption", "sealed", "spread", "await-replacement"}
MOVED_FILES = {"encryption/job.yaml": "job.yaml", "snapshots/node/volume/volume.yaml": "snapshots/node/volume.yaml"}


def replacement_of(path):
    name = path.removeprefix("statefulset/").removeprefix("daemonset/")
    return [] if name in PART_OF_EVERY_INSTALL else INSTALLS.get(path, [name])


def add_stand_ins(released, deploy):
    for file in released.glob("**/kustomization.yaml"):
        path = file.parent.relative_to(released)
        if (deploy / path / file.name).exists() or file.read_text().startswith("# Internal"):
            continue

        components = [os.path.relpath(it, path) for it in replacement_of(str(path))]
        stand_in = {"apiVersion": "kustomize.config.k8s.io/v1alpha1", "kind": "Component", "components": components}
        (deploy / path).mkdir(parents=True, exist_ok=True)
        (deploy / path / file.name).write_text(yaml.safe_dump(stand_in))

    for old, new in MOVED_FILES.items():
        (deploy / old).parent.mkdir(exist_ok=True)
        shutil.copy(deploy / new, deploy / old)


if __name__ == "__main__":
    add_stand_ins(Path(sys.argv[1]), Path(sys.argv[2]))
