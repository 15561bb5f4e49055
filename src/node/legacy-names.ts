/** Deprecated aliases, for programs written for release 2ec91f2. */
import type { RsocketAuthenticator, RsocketClient } from '../cluster/link/link-options.ts';
import type { BusApi } from '../cluster/bus/api.ts';
import type { RpcApi } from '../cluster/rpc/api.ts';
import { connectRsocket, type RsocketServer, type RsocketServerOptions } from './connect-rsocket.ts';

/** @deprecated Use `connectRsocket`. */
export const connectStock: typeof connectRsocket = connectRsocket;

/** @deprecated Use `RsocketServerOptions`. */
export type StockOptions = RsocketServerOptions;

/** @deprecated Use `RsocketServer`. */
export type StockServer = RsocketServer;

/** @deprecated Use `RsocketAuthenticator`. */
export type StockAuthenticator = RsocketAuthenticator;

/** @deprecated Use `RsocketClient`. */
export type StockClient = RsocketClient;

/** @deprecated Use `BusApi`. */
export type BusDoor = BusApi;

/** @deprecated Use `RpcApi`. */
export type RpcDoor = RpcApi;
