import { type SessionData, Store } from "express-session";
import type { SessionOptions } from "./index.mjs";

/** A store for express-session whose logouts stick. */
export class SessionStore extends Store {
  /** `age` is the idle timeout of a session whose cookie has no expiry: a day by default. */
  constructor(options?: SessionOptions & { age?: number });

  get(id: string, callback: (error: any, session?: SessionData | null) => void): void;
  set(id: string, session: SessionData, callback?: (error?: any) => void): void;
  touch(id: string, session: SessionData, callback?: (error?: any) => void): void;
  destroy(id: string, callback?: (error?: any) => void): void;

  // These reach all sessions under the prefix, of any application.

  /** Each `id` works in `destroy`, and opens no session. */
  all(callback: (error: any, sessions?: (SessionData & { id: string })[]) => void): void;
  length(callback: (error: any, length?: number) => void): void;
  clear(callback?: (error?: any) => void): void;
  /** Logs out each wanted session that any ready pod has, and returns their number. If it throws, repeat it. */
  logOutAll(isWanted: (session: SessionData) => unknown): Promise<number>;
}
