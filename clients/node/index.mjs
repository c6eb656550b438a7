// A client for Gossip Sidecar. The session store for Express is in "gossip-sidecar/express".

export { Client, DEFAULT_ADDRESS, Entry, LiveCopy, SidecarError, Status } from "./client.mjs";
export { SessionEnded, Sessions } from "./sessions.mjs";
