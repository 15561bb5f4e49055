import pc from 'picocolors';
import type { BusEvent, Receipt } from '../../cluster/bus/api.js';
import { toJson } from '../../base/plain-json.js';

/** One event for a person: topic, value, publisher. */
export function eventToLine(event: BusEvent): string {
  return `${pc.cyan(event.topic)} ${toJson(event.value)} ${pc.dim(`from ${event.source}`)}`;
}

/** The receipt of a publish, for a person. */
export function receiptToLine(receipt: Receipt): string {
  const dropped = receipt.dropped > 0 ? pc.red(`, ${receipt.dropped} dropped`) : '';
  return `${receipt.local} local, ${receipt.nodes} nodes, ${receipt.groups} groups${dropped}`;
}
