import { type SessionData, Store } from "express-session";
import type { SessionOptions } from "./index.mjs";

/** A store for express-session whose logouts stick. */
export class SessionStore extends Store {
  /** `age` is how long an idle session lasts if its cookie has no expiry: a day by default. */
  constructor(options?: SessionOptions & { age?: number });

  get(id: string, callback: (error: any, session?: SessionData | null) => void): void;
  set(id: string, session: SessionData, callback?: (error?: any) => void): void;
  touch(id: string, session: SessionData, callback?: (error?: any) => void): void;
  destroy(id: string, callback?: (error?: any) => void): void;
}
