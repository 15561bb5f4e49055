import type { StreamKind } from './api.ts';

/**
 * The first byte of a request's metadata between nodes: the kind of the stream. All modules share one RSocket
 * connection to a peer, and the kind says which of them gets the stream. The values are part of the wire format.
 */
export const kindBytes: Readonly<Record<StreamKind, number>> = {
  rpc: 1,
  bus: 2,
  table: 3,
  swim: 4,
  placement: 5,
  mqtt: 6,
  registry: 7,
  relay: 8,
  clock: 9,
};

/** The kind byte of the handshake. No other kind is accepted before the handshake has ended. */
export const helloByte = 0;

/** Returns the name of the kind of a byte, or `undefined` if this build does not know it. */
export function findKind(byte: number): string | undefined {
  return Object.entries(kindBytes).find(([, value]) => value === byte)?.[0];
}

/** Metadata MIME type of SETUP between nodes: requests begin with a kind byte. */
export const linkMime = 'application/x.scalebus-link';
/** Metadata MIME type of other RSocket clients: composite metadata. */
export const compositeMime = 'message/x.rsocket.composite-metadata.v0';
/** Metadata MIME type of ScaleCube clients, which keep the default of rsocket-java. */
export const scalecubeMime = 'application/binary';
/** Data MIME type of SETUP between nodes; each kind defines its own format. */
export const bytesMime = 'application/octet-stream';
