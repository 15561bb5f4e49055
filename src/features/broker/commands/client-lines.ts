/** Formats the terminal output of the commands `scalebus client` and `scalebus retained`. */
import { timeToText } from '../../../base/date-text.ts';
import { toJson } from '../../../base/plain-json.ts';
import { bytesToText } from '../../../base/text.ts';
import type { DenyRule } from '../access/deny-list.ts';
import type { RebalanceReport, ShownClient, ShownReport, ShownRetained } from '../admin-rows.ts';
import { escapeControls } from '../../../base/log-text.ts';

const shownBytesMax = 80;

/** Formats a session as one line of a list. */
export function clientToLine({
  clientId,
  connected,
  node,
  persistent,
  subscriptions,
  queued,
  inFlight,
}: ShownClient): string {
  const counts = `subscriptions ${subscriptions.length}  queued ${queued}  in flight ${inFlight}`;
  return `${escapeControls(clientId)}  ${connected ? `on ${node}` : 'away'}  ${persistent ? 'persistent' : 'clean'}  ${counts}`;
}

/**
 * Formats a session with its connection, its subscriptions, and the reports of what brokers have dropped or refused for
 * it.
 */
export function clientToLines(client: ShownClient): readonly string[] {
  const { remote, version, connectedAt, user, subscriptions, reports = [] } = client;
  return [
    clientToLine(client),
    `  connected at ${timeToText(connectedAt)} from ${remote} with MQTT ${version}${user === undefined ? '' : ` as ${escapeControls(user)}`}`,
    ...subscriptions.map((filter) => `  subscribed to ${escapeControls(filter)}`),
    ...reports.map(reportToLine),
  ];
}

function reportToLine({ kind, count, node, lastAt, topic, why }: ShownReport): string {
  const last = `last at ${timeToText(lastAt)}${topic === undefined ? '' : ` for ${topic}`}`;
  return escapeControls(`  ${kind} ${count} on ${node}, ${last}: ${why}`);
}

/** Formats a retained message with the start of its payload. */
export function retainedToLine({
  topic,
  qos,
  payload,
}: Omit<ShownRetained, 'payload'> & Partial<ShownRetained>): string {
  if (payload === undefined) {
    return `${escapeControls(topic)}  QoS ${qos}  (the payload needs the subscribe permission)`;
  }
  const start = `${escapeControls(bytesToText(payload.subarray(0, shownBytesMax)))}${payload.length > shownBytesMax ? '…' : ''}`;
  return `${escapeControls(topic)}  QoS ${qos}  ${payload.length} B  ${start}`;
}

/** Formats an entry of the deny list. */
export function denyRuleToLine({ by, value, untilMs, reason }: DenyRule): string {
  const end = untilMs === undefined ? '' : ` until ${timeToText(untilMs)}`;
  return `${by} ${toJson(value)}${end}${reason === undefined ? '' : `: ${reason}`}`;
}

const outcomeMessages: Readonly<Record<RebalanceReport['outcome'], string>> = {
  balanced: 'balanced',
  sticky:
    'not balanced: the clients do not reconnect to the emptier nodes; check their addresses and the load balancer',
  unmovable: 'not balanced: the remaining clients have a will (see --with-wills), are busy, or were moved already',
  'not-reconnected': 'stopped: most of the disconnected clients have not reconnected yet',
  timeout: 'not balanced within --wait; run the command again to continue',
  interrupted: 'stopped: a broker has joined, left or failed; run the command again',
};

/** Formats the result of a rebalance: the number of clients of each node, and why it ended. */
export function rebalanceToLines({ outcome, disconnected, nodes }: RebalanceReport): readonly string[] {
  return [
    ...nodes.map(({ node, before, after }) => `${node}  ${before} -> ${after} clients`),
    `disconnected ${disconnected}`,
    outcomeMessages[outcome],
  ];
}
