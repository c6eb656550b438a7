// What logins.mts and the package's types need of @types/node and @types/express-session, which only npm's registry has.

declare class Buffer extends Uint8Array {}
declare const process: { argv: string[] };

declare module "express-session" {
  export interface SessionData {}
  export abstract class Store {}
}
