import type { Clock } from '../core/clock.js';
import type { Logger } from '../core/logger.js';
import type { HostNode } from './host-node.js';
import { LimitedLog } from '../core/limited-log.js';
import { Listeners, type Unlisten } from '../core/listeners.js';

/** A change or a login that somebody has tried. It never holds values or passwords. */
export interface AuditEntry {
  readonly atMs: number;
  readonly node: string;
  readonly user: string;
  /** The address of the client. */
  readonly from: string;
  /** Such as `resources/apply`. */
  readonly action: string;
  /** What was changed, such as a topic or the names of resources. */
  readonly subject: string;
  /** `done`, or the code of the error. */
  readonly result: string;
}

const entriesMax = 1000;
const charactersMax = 300;

/** Gives each entry to the logger and to the bus, where a stream can record it. The newest ones stay in memory. */
export class AuditLog {
  readonly #node: Pick<HostNode, 'name' | 'bus' | 'state'>;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #warnings: LimitedLog;
  readonly #listeners = new Listeners<AuditEntry>();
  /** Kept apart, so that a busy publisher or wrong passwords do not push out the changes of administrators. */
  readonly #entries: Readonly<Record<'administration' | 'other', AuditEntry[]>> = { administration: [], other: [] };

  constructor(
    node: Pick<HostNode, 'name' | 'bus' | 'state'>,
    { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
  ) {
    this.#node = node;
    this.#clock = clock;
    this.#logger = logger;
    this.#warnings = new LimitedLog(logger, clock);
  }

  record(given: Omit<AuditEntry, 'atMs' | 'node'>, kind: 'administration' | 'other' = 'other'): void {
    const fields = {
      ...given,
      user: cut(given.user),
      action: cut(given.action),
      subject: cut(given.subject),
      result: cut(given.result),
    };
    const entry = { atMs: this.#clock.wallMs(), node: this.#node.name, ...fields };
    if (this.#entries[kind].push(entry) > entriesMax) this.#entries[kind].shift();
    this.#logger.info('audit', fields);
    this.#listeners.tell(entry);
    try {
      this.#node.bus.publish('/audit/console', entry);
    } catch (error) {
      // The change is made already, so it must not fail. A node that stops cannot always publish.
      if (this.#node.state !== 'running') return;
      this.#warnings.warn('an audit entry was not published: let the hooks of the bus allow /audit/console', { error });
    }
  }

  listen(listener: (entry: AuditEntry) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  /** The newest entries that contain a text, the newest first. */
  read(search: string, limit: number): readonly AuditEntry[] {
    return [...this.#entries.other, ...this.#entries.administration]
      .filter(({ user, action, subject, result }) =>
        [user, action, subject, result].some((text) => text.includes(search)),
      )
      .toSorted((left, right) => left.atMs - right.atMs)
      .slice(-limit)
      .toReversed();
  }
}

/** The copy does not keep a long text in memory, as a slice would. */
function cut(text: string): string {
  return text.length > charactersMax ? [...text.slice(0, charactersMax).split(''), '…'].join('') : text;
}
