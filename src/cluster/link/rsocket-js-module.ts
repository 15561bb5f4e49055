/**
 * Types and loading of the rsocket-js library, which the option `engine: 'rsocket-js'` uses instead of the built-in
 * RSocket engine. The adapter for it is `rsocket-js-engine.ts`.
 */
import type * as core from 'rsocket-core';
import { loadPeer, type Peers } from '../../io/nodejs/optional-peers.ts';

/** The parts of rsocket-js 0.0.27 that the adapter uses. */
export type RsocketJs = Peers['rsocket'];

/** A transport of the library. */
export type JsTransport = core.ClientConfig<Uint8Array, Uint8Array>['transport'];
/** A frame as the library reads and writes it. */
export type JsFrame = Parameters<typeof core.serializeFrame>[0];
/** The state of a transport. */
export type JsStatus = { readonly kind: 'CONNECTED' } | { readonly kind: 'CLOSED' };
/** The requesting side of a connection. */
export type JsSocket = Parameters<core.ServerConfig<Uint8Array, Uint8Array>['getRequestHandler']>[0];
/** The responding side of a connection. */
export type JsResponder = NonNullable<core.ClientConfig<Uint8Array, Uint8Array>['responder']>;

/** Loads rsocket-js, an optional dependency. Rejects with `invalid-options` if it is not installed. */
export function loadRsocketJs(): Promise<RsocketJs> {
  return loadPeer('rsocket', 'engine "rsocket-js"');
}
