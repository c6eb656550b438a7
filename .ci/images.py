"""Packs static binaries into images without a container engine: one tar file an architecture that `docker load` takes, and an OCI
layout with an index over all. The same input makes the same bytes: no clock, no user, no order of a file system gets in.

Usage: images.py FOLDER VERSION COMMIT SECONDS SOURCE ARCHITECTURE...    FOLDER has PROGRAM-VERSION-ARCHITECTURE for each, and
"dependencies", one package URL a line; SECONDS is the time of the commit; SOURCE is the address of the source, or empty.
PROGRAM [gossip-sidecar] is a variable of the environment. It names the image; the path in the image is the same for both programs.
"""

import datetime
import hashlib
import io
import json
import os
import re
import sys
import tarfile
from pathlib import Path
from urllib.parse import quote

folder, version, commit, seconds, source, *architectures = sys.argv[1:]
folder, seconds = Path(folder), int(seconds)
created = datetime.datetime.fromtimestamp(seconds, datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")
program = os.environ.get("PROGRAM", "gossip-sidecar")
name = f"{program}-{version}"
PLATFORMS = {
    "amd64": {"architecture": "amd64", "os": "linux"},
    "arm64": {"architecture": "arm64", "os": "linux", "variant": "v8"},
    "armv7": {"architecture": "arm", "os": "linux", "variant": "v7"},
}
LABELS = {
    "org.opencontainers.image.title": program,
    "org.opencontainers.image.description": "A tiny key-value map, replicated to every pod by gossip",
    "org.opencontainers.image.licenses": "MIT",
    "org.opencontainers.image.version": version,
    "org.opencontainers.image.revision": commit,
    "org.opencontainers.image.created": created,
    **({"org.opencontainers.image.source": source} if source else {}),
}
OCI = "application/vnd.oci.image"


def sha256(data):
    return hashlib.sha256(data).hexdigest()


def to_json(value):
    return json.dumps(value, sort_keys=True, separators=(",", ":")).encode()


def tar(files):
    """A tar file of (name, contents, mode), owned by root, dated by the commit."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.USTAR_FORMAT) as archive:
        for path, data, mode in files:
            entry = tarfile.TarInfo(path)
            entry.size, entry.mode, entry.mtime = len(data), mode, seconds
            archive.addfile(entry, io.BytesIO(data))
    return out.getvalue()


def config(architecture, layer):
    """What Dockerfile.scratch says."""
    return to_json({
        **PLATFORMS[architecture],
        "created": created,
        "config": {
            "User": "65532:65532",
            "ExposedPorts": {"46747/tcp": {}},
            "Entrypoint": ["/gossip-sidecar"],
            "Healthcheck": {
                "Test": ["CMD", "/gossip-sidecar", "health"],
                "Interval": 10_000_000_000, "Timeout": 3_000_000_000, "StartPeriod": 5_000_000_000,
            },
            "Labels": LABELS,
        },
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{sha256(layer)}"]},
        "history": [{"created": created, "created_by": "COPY /gossip-sidecar /gossip-sidecar"}],
    })


blobs, manifests = {}, []


def blob(media_type, data):
    blobs[sha256(data)] = data
    return {"mediaType": media_type, "digest": f"sha256:{sha256(data)}", "size": len(data)}


for architecture in architectures:
    binary = (folder / f"{name}-{architecture}").read_bytes()
    layer = tar([("gossip-sidecar", binary, 0o755)])
    description = config(architecture, layer)
    (folder / f"{name}-{architecture}.tar").write_bytes(tar([
        (f"{sha256(description)}.json", description, 0o644),
        ("layer.tar", layer, 0o644),
        ("manifest.json", to_json([{
            "Config": f"{sha256(description)}.json",
            # Without the architecture: the machine that loads it has one, and the manifests name this tag.
            "RepoTags": [f"{program}:{version}"],
            "Layers": ["layer.tar"],
        }]), 0o644),
    ]))
    manifest = blob(f"{OCI}.manifest.v1+json", to_json({
        "schemaVersion": 2,
        "mediaType": f"{OCI}.manifest.v1+json",
        "config": blob(f"{OCI}.config.v1+json", description),
        "layers": [blob(f"{OCI}.layer.v1.tar", layer)],
        "annotations": LABELS,
    }))
    manifests.append({**manifest, "platform": PLATFORMS[architecture]})

images = blob(f"{OCI}.index.v1+json", to_json({
    "schemaVersion": 2,
    "mediaType": f"{OCI}.index.v1+json",
    "manifests": manifests,
    "annotations": LABELS,
}))
names = {
    "org.opencontainers.image.ref.name": version,
    # containerd takes the annotation above for a tag alone. This one is the name that the kubelet looks for.
    "io.containerd.image.name": f"docker.io/library/{program}:{version}",
}
index = {"schemaVersion": 2, "mediaType": f"{OCI}.index.v1+json", "manifests": [{**images, "annotations": names}]}
(folder / f"{name}-oci.tar").write_bytes(tar(
    [("index.json", to_json(index), 0o644), ("oci-layout", to_json({"imageLayoutVersion": "1.0.0"}), 0o644)]
    + [(f"blobs/sha256/{digest}", data, 0o644) for digest, data in sorted(blobs.items())]
))

# SPDX 2.3. The licences are in the packages; what is linked in and from where is what a scanner needs.
def spdx_id(package, release):
    """Letters, digits, dots and hyphens are all that an id may have."""
    return "SPDXRef-" + re.sub(r"[^A-Za-z0-9.-]", "-", f"{package}-{release}")


packages, relations = [], []
ours = spdx_id("gossip-sidecar", version)
for url in (folder / "dependencies").read_text().split():
    origin, package, release = re.fullmatch(r"pkg:(.*)/(.*)@(.*)", url).groups()
    identifier = spdx_id(package, release)
    is_ours = identifier == ours
    packages.append({
        "SPDXID": identifier, "name": package, "versionInfo": release,
        "downloadLocation": f"https://crates.io/api/v1/crates/{package}/{release}/download" if origin == "cargo" else "NOASSERTION",
        "filesAnalyzed": False, "licenseDeclared": "MIT" if is_ours else "NOASSERTION",
        "licenseConcluded": "NOASSERTION", "copyrightText": "NOASSERTION",
        "externalRefs": [{"referenceCategory": "PACKAGE-MANAGER", "referenceType": "purl",
                          "referenceLocator": f"pkg:{origin}/{package}@{quote(release)}"}],
    })
    relations.append({"spdxElementId": "SPDXRef-DOCUMENT" if is_ours else ours,
                      "relationshipType": "DESCRIBES" if is_ours else "DEPENDS_ON",
                      "relatedSpdxElement": identifier})
(folder / f"{name}.spdx.json").write_text(json.dumps({
    "spdxVersion": "SPDX-2.3", "dataLicense": "CC0-1.0", "SPDXID": "SPDXRef-DOCUMENT", "name": name,
    "documentNamespace": f"urn:{program}:{version}:{commit}",
    "creationInfo": {"created": created, "creators": ["Tool: .ci/images.py"]},
    "packages": packages, "relationships": relations,
}, indent=1) + "\n")
