import pc from 'picocolors';
import type { BusLinkInfo } from '../cluster/bus/link-info.ts';
import { onAbort } from '../base/abort-listener.ts';
import type { MonotonicMs } from '../base/clock.ts';
import type { GuestCommandRuntime } from '../host/commands/command.ts';
import type { NodeStats } from '../host/commands/guest-node.ts';
import type { SubscriptionTiming } from '../cluster/bus/api.ts';
import { toJson } from '../base/plain-json.ts';
import { waitFor } from '../base/time/waiting.ts';

/** Time between two samples of the live view. */
const topPeriodMs = 1000;

/**
 * `scalebus top`: members, links, subscriptions and topics with their rates, once or until the command is interrupted.
 */
export async function showTop({ guest, terminal, json }: GuestCommandRuntime, once: boolean): Promise<void> {
  const { clock, signal } = terminal;
  let previous: TopSample | undefined;
  while (!signal.aborted) {
    const sample: TopSample = { at: clock.now(), stats: await guest.stats() };
    // A rate needs two samples, and a node starts counting topics at the first one, so `--once` shows the second
    // sample.
    const isShown = !once || previous !== undefined;
    if (isShown && json) terminal.line(toJson(sample.stats));
    else if (isShown && once) for (const line of topLines(sample, previous)) terminal.line(line);
    else if (isShown) await terminal.show(topLines(sample, previous));
    previous = sample;
    if (once && isShown) return;
    await waitFor(clock, topPeriodMs, (done) => onAbort(signal, done));
  }
}

/** The counters of a node, with the time they were read. */
export interface TopSample {
  readonly at: MonotonicMs;
  readonly stats: NodeStats;
}

/** Renders the view. Rates are events per second since the previous sample. */
export function topLines(sample: TopSample, previous: TopSample | undefined): string[] {
  const { stats } = sample;
  const seconds = previous === undefined ? undefined : (sample.at - previous.at) / 1000;
  const rate = (count: number, earlier: number | undefined): string =>
    seconds === undefined || earlier === undefined ? '       -' : ((count - earlier) / seconds).toFixed(1).padStart(8);
  const topics = stats.topics.map(({ topic, count }) => {
    const earlier =
      previous === undefined ? undefined : (previous.stats.topics.find((one) => one.topic === topic)?.count ?? 0);
    return `  ${rate(count, earlier)}/s ${topic}`;
  });
  const subscriptions = stats.subscriptions.map((one) => {
    const earlier = previous?.stats.subscriptions.find((other) => other.id === one.id)?.received;
    const dropped = one.dropped > 0 ? pc.red(` ${one.dropped} dropped`) : '';
    return `  ${rate(one.received, earlier)}/s ${one.id} ${pc.dim(one.patterns.join(' '))}${dropped}${timingText(one.timing)}`;
  });
  return [
    pc.bold(`members of ${stats.name}`),
    ...stats.members.map((member) => `  ${member.name} ${member.address} ${member.status}`),
    pc.bold('links'),
    ...stats.links.map((link) => `  ${link.peer} ${link.role} ${link.bufferedBytes} B buffered`),
    // A lane is the stream of events from this node to one other node.
    pc.bold('events to nodes'),
    ...stats.lanes.map((lane) => {
      const earlier = previous?.stats.lanes.find((other) => other.node === lane.node)?.sent;
      return `  ${rate(lane.sent, earlier)}/s ${laneText(lane)}`;
    }),
    pc.bold('subscriptions'),
    ...subscriptions,
    pc.bold('topics'),
    ...topics,
  ];
}

function timingText(timing: SubscriptionTiming | undefined): string {
  if (timing === undefined) return '';
  const [lag, handler] = [timing.lagMsMean, timing.handlerMsMean].map((ms) => ms.toFixed(1));
  return ` waits ${lag} ms, handler ${handler} ms`;
}

/** Describes the events that this node sends to one other node. */
function laneText({ node, linked, inFlight, heldBytes, dropped, resent }: BusLinkInfo): string {
  const down = linked ? '' : ' without a link';
  const lost = dropped > 0 ? pc.red(` ${dropped} dropped`) : '';
  return `${node}${down} ${inFlight} unacknowledged ${heldBytes} B held ${resent} sent again${lost}`;
}
