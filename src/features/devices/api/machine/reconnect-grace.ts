import { readField } from '../../../../base/errors.ts';

/** Time that a device gets to reconnect after the cluster has ended its connection, or was down. */
export const reconnectGraceMs = 30_000;

/** Time that a device gets to subscribe to its commands after it has come online. */
export const subscribeGraceMs = 3000;

/**
 * The message of a command that was not sent because the node is disconnecting its device. The caller's node recognizes
 * it and waits for the device, so it must stay the same across releases.
 */
export const movingMessage = 'the device moves to another node';

/** A command stops waiting for its device when only this time is left, because the reply would then be late. */
export function findReplyMsMin(timeoutMs: number): number {
  return Math.min(1000, timeoutMs / 2);
}

/**
 * Given the value of an event on `/device-state/…`, returns the wall time until which the device may reconnect before
 * it counts as missing. Returns `undefined` unless its node has disconnected it in order to stop or to move clients.
 */
export function findReconnectDeadlineMs(deviceState: unknown): number | undefined {
  if (readField(deviceState, 'reason') !== 'stopping') return undefined;
  const sinceMs = readField(deviceState, 'sinceMs');
  return typeof sinceMs === 'number' ? sinceMs + reconnectGraceMs : undefined;
}
