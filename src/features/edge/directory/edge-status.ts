/** The status that an edge sends to its hub on the live link, for the hub's list of edges. */
import type { CancelTimer, Clock } from '../../../base/clock.ts';
import { readField } from '../../../base/errors.ts';
import type { Logger } from '../../../base/logger.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { every } from '../../../base/time/every.ts';
import { packageVersion } from '../../../base/version.ts';
import { outboxStream } from '../../../cluster/access/system-names.ts';
import type { StreamInfo, Streams } from '../../../state/streams/api.ts';
import type { EdgeInfo } from '../api/edge-info.ts';
import { defaultAwayMaxMs } from '../options.ts';

/** What only the edge knows about itself. */
export interface EdgeStatus extends Pick<EdgeInfo, 'release' | 'awayMaxMs' | 'backlog'> {
  /** True while the outbox has a message from before this link. `backlog` cannot tell, because new ones count too. */
  readonly isCatchingUp: boolean;
}

export type StatusMessage = EdgeStatus & { readonly kind: 'status' };

export interface StatusParts {
  readonly awayMaxMs: number;
  readonly streams: Pick<Streams, 'list'>;
  readonly clock: Clock;
  readonly logger: Logger;
}

const statusPeriodMs = 10_000;

/** Sends the status of this edge now and when it has changed, until the returned function is called. */
export function sendStatus(parts: StatusParts, send: (message: StatusMessage) => void): CancelTimer {
  const { awayMaxMs, streams, clock, logger } = parts;
  const status = { kind: 'status', release: packageVersion, awayMaxMs } as const;
  let sent: StatusMessage | undefined;
  /** The first sequence that the outbox has recorded during this link. */
  let firstNew: number | undefined;
  const sendIfChanged = async (): Promise<void> => {
    const infos = await streams.list();
    const backlog = infos.reduce((sum, info) => sum + countWaiting(info), 0);
    const outbox = infos.find(({ name }) => name === outboxStream);
    firstNew ??= outbox?.next;
    const isCatchingUp = outbox?.next !== undefined && outbox.next - countWaiting(outbox) < (firstNew ?? 0);
    if (backlog === sent?.backlog && isCatchingUp === sent.isCatchingUp) return;
    sent = { ...status, backlog, isCatchingUp };
    send(sent);
  };
  const check = (): void =>
    void sendIfChanged().catch((error: unknown) => logger.debug('the status of this edge is sent later', { error }));
  check();
  return every(clock, statusPeriodMs, check);
}

function countWaiting({ name, first = 0, next = 0, consumers = [], upstream = [] }: StreamInfo): number {
  if (name === outboxStream) return consumers[0]?.pending ?? next - first;
  return upstream.reduce((sum, { target, waiting }) => sum + (target === undefined ? 0 : waiting), 0);
}

/** Reads the status that an edge has sent, and omits what is invalid. */
export function readStatus(message: unknown): EdgeStatus {
  const countOf = (name: string): number | undefined => {
    const count = readField(message, name);
    return typeof count === 'number' && Number.isSafeInteger(count) && count >= 0 ? count : undefined;
  };
  const release = readField(message, 'release');
  return withoutUndefined({
    release: typeof release === 'string' ? release.slice(0, 64) : undefined,
    awayMaxMs: countOf('awayMaxMs') ?? defaultAwayMaxMs,
    backlog: countOf('backlog'),
    isCatchingUp: readField(message, 'isCatchingUp') === true,
  });
}
