// `Sessions` without a framework. test_packages.py describes the arguments. It compiles this against the package's types, and runs it.

import { Client, type Entry, SessionEnded, Sessions, Status } from "gossip-sidecar";
import type { SessionStore } from "gossip-sidecar/express";

const [command, ...cookies] = process.argv.slice(2);
const sessions = new Sessions<{ user: string }>("secret");
const session = await sessions.load(cookies[0]);

if (command === "log-in") {
  console.log((await sessions.create({ user: "ann" }, 3_600_000)).id);
} else if (command === "log-out") {
  await sessions.logOut(cookies[0]);
} else if (command === "log-out-all") {
  const isWanted = (data: { user: string }) => data.user === "ann";
  console.log(`${(await sessions.find(isWanted)).length} ${await sessions.logOutAll(isWanted)}`);
} else if (!session) {
  console.log("nobody");
} else if (command === "user") {
  console.log(session.data.user);
} else {
  await new Client().delete(cookies[1]);
  session.data = { user: "bob" };
  await sessions.save(session, 3_600_000).catch((error) => console.log(error instanceof SessionEnded ? "ended" : error));
}

export async function onlyCompiled(sidecar: Client, store: SessionStore): Promise<Entry | undefined> {
  // @ts-expect-error The option is spelt ifAbsent.
  await sidecar.put("key", "value", { if_absent: true });
  await sidecar.putMany({ key: "value" }, { ttl: 1000, replicas: "ready" });
  await store.logOutAll(() => false);
  await sessions.create({ user: "" }, 1000, { isVisitor: true });
  store.destroy("id", () => sidecar.follow("flags/").status === Status.CURRENT);
  return (await sidecar.entriesOf(["key"])).get("key");
}
