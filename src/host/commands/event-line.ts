import pc from 'picocolors';
import type { BusEvent, Receipt } from '../../cluster/bus/api.ts';
import { toJson } from '../../base/plain-json.ts';

/** Formats an event as a human-readable line: topic, value, publisher. */
export function eventToLine(event: BusEvent): string {
  return `${pc.cyan(event.topic)} ${toJson(event.value)} ${pc.dim(`from ${event.source}`)}`;
}

/** Formats the receipt of a publish as a human-readable line. */
export function receiptToLine(receipt: Receipt): string {
  const dropped = receipt.dropped > 0 ? pc.red(`, ${receipt.dropped} dropped`) : '';
  return `${receipt.local} local, ${receipt.nodes} nodes, ${receipt.groups} groups${dropped}`;
}
