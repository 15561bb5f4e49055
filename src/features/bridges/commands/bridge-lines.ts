import type { ConnectionTest } from '../../../host/resource-kind.ts';
import pc from 'picocolors';
import type { BridgeInfo, BridgeServerInfo } from '../api.ts';
import { escapeControls } from '../../../base/log-text.ts';

/** Formats a bridge as one line of a list. */
export function bridgeToLine({ name, type, state, trouble, counters, intake }: BridgeInfo): string {
  const { taken, delivered, waiting, inFlight, repeated } = counters;
  const dropped = Object.values(counters.dropped).reduce((sum, count) => sum + count, 0);
  const sum = `${taken} taken = ${delivered} delivered + ${waiting} waiting + ${inFlight} in flight + ${dropped} dropped`;
  const missed = intake.missed > 0 ? pc.yellow(`; ${intake.missed} missed`) : '';
  const errorSuffix = trouble === undefined ? '' : `; ${pc.red('not ready')}: ${escapeControls(trouble)}`;
  return `${pc.cyan(name)} (${type}) ${state === 'connected' ? state : pc.yellow(state)}: ${sum}; ${repeated} repeated${missed}${errorSuffix}`;
}

/** Formats a bridge with its parts and servers. */
export function bridgeToLines(info: BridgeInfo): readonly string[] {
  const lines = [bridgeToLine(info)];
  for (const [title, counts] of Object.entries({
    dropped: info.counters.dropped,
    'not queued': info.intake,
    received: info.received,
  })) {
    const entries = Object.entries<number>(counts).flatMap(([what, count]) => (count > 0 ? [`${count} ${what}`] : []));
    if (entries.length > 0) lines.push(`${title}: ${entries.join(', ')}`);
  }
  for (const { part, node, state, queue, counters, servers } of info.parts) {
    lines.push(
      `part ${part} on ${node}: ${state}, ${counters.waiting} waiting in ${queue}`,
      ...servers.map(serverToLine),
    );
  }
  if (info.state === 'away') {
    lines.push('a queue has no leader that runs this bridge and may send; see scalebus stream ls');
  }
  return lines;
}

/** The error is escaped, because it may come from the remote server. */
function serverToLine({ url, state, error }: BridgeServerInfo): string {
  return `  ${url} ${state}${error === undefined ? '' : `: ${escapeControls(error)}`}`;
}

/** Formats the result of testing one server. */
export function testToLine({ id, node, server, isReached, note, tookMs }: ConnectionTest): string {
  const result = isReached ? `reached from ${node} in ${tookMs} ms` : `failed from ${node}`;
  return `${id}  ${server}  ${result}${note === undefined ? '' : `: ${escapeControls(note)}`}`;
}
