import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { wireVersionMin } from '../../../base/limits.ts';

/**
 * The first message on a *lane*, the RSocket channel on which one node sends numbered events to another. The sender
 * says which lane this is, so that the receiving node can resume it after a reconnect.
 */
export interface LaneHello {
  /**
   * Empty for the lane that ordinary subscriptions share, otherwise the key of the `block` subscription that owns the
   * lane.
   */
  readonly key: string;
  /**
   * Identifies the sender's *window*, its buffer of unacknowledged events. The id changes whenever sequence numbers
   * restart.
   */
  readonly windowId: number;
  /** True if the sender has already sent events of this window on an earlier connection. */
  readonly hasSent: boolean;
}

/** Writes the hello as metadata of the lane's channel. */
export function writeHello(wireVersion: number, { windowId, key, hasSent }: LaneHello): Uint8Array {
  const metadata = new ByteWriter(32);
  metadata.u8(wireVersion);
  metadata.varint(windowId);
  metadata.text(key);
  metadata.u8(hasSent ? 1 : 0);
  return metadata.take();
}

/** Reads a hello; `undefined` if it is malformed. */
export function readHello(metadata: Uint8Array): LaneHello | undefined {
  const reader = new ByteReader(metadata);
  const version = reader.u8();
  const windowId = reader.varint();
  const key = reader.text(32);
  const hasSent = reader.u8() === 1;
  return reader.ok && version >= wireVersionMin ? { key, windowId, hasSent } : undefined;
}
