import type { Clock } from '../base/clock.js';
import type { Logger } from '../base/logger.js';
import { toOwnText } from '../base/tenant-names.js';
import { type AuditEntry, type AuditHost, type AuditKind, AuditStore } from './audit-store.js';
import { type AuditSubject, subjectPartMax } from './operations/audit-rule.js';
import { LimitedLog } from '../base/limited-log.js';
import { Listeners, type Unlisten } from '../base/listeners.js';

/** What an entry is made of. A subject that is a list makes one entry for each of its texts. */
export type AuditChange = Omit<AuditEntry, 'atMs' | 'node' | 'subject'> & {
  readonly subject: AuditSubject;
  /** The account of `user`, whose tenant may read the entry. Empty if it has none. @defaultValue `user` */
  readonly account?: string;
};

const entriesMax = 1000;
const charactersMax = 300;

/** Gives each entry to the logger and to the bus, where a stream can record it. The node keeps the newest ones. */
export class AuditLog {
  readonly #node: AuditHost;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #warnings: LimitedLog;
  readonly #listeners = new Listeners<AuditEntry>();
  #opened: AuditStore | undefined;

  constructor(node: AuditHost) {
    const { clock, logger } = node.parts;
    this.#node = node;
    this.#clock = clock;
    this.#logger = logger;
    this.#warnings = new LimitedLog(logger, clock);
  }

  /** Listeners come before the node has opened its storage. Entries and questions come after that. */
  get #store(): AuditStore {
    return (this.#opened ??= new AuditStore(this.#node, entriesMax));
  }

  record({ subject, account, ...given }: AuditChange, kind: AuditKind = 'other'): void {
    const subjects = typeof subject === 'string' ? [cut(subject)] : subject.map((one) => cut(one, subjectPartMax));
    const [user, from, action, result] = [cut(given.user), cut(given.from), cut(given.action), cut(given.result)];
    const owner = this.#node.parts.access.findTenantOf(account ?? given.user);
    // Its old devices go on trying to log in, which must not hold up its removal.
    const tenant = owner?.phase === 'removing' ? undefined : owner?.name;
    for (const one of subjects) this.#add({ user, from, action, subject: one, result }, kind, tenant);
  }

  #add(fields: Omit<AuditEntry, 'atMs' | 'node'>, kind: AuditKind, tenant: string | undefined): void {
    const entry = { atMs: this.#clock.wallMs(), node: this.#node.name, ...fields };
    this.#store.add(entry, kind, tenant);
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

  /** The newest entries that contain a text, the newest first. A tenant gets only its own, and the search sees no more than the tenant does. */
  read(search: string, limit: number, tenant?: string): readonly AuditEntry[] {
    return this.#store
      .list()
      .filter((one) => tenant === undefined || one.tenant === tenant)
      .map(({ entry }) => (tenant === undefined ? entry : toOwnEntry(tenant, entry)))
      .filter(({ user, action, subject, result }) =>
        [user, action, subject, result].some((text) => text.includes(search)),
      )
      .toSorted((left, right) => left.atMs - right.atMs)
      .slice(-limit)
      .toReversed();
  }

  /** The tenants that have entries. */
  listTenants(): ReadonlySet<string> {
    return new Set(this.#store.list().flatMap(({ tenant }) => tenant ?? []));
  }

  /** See `AuditStore.disown`. */
  disown(tenant: string): Promise<void> {
    return this.#store.disown(tenant);
  }
}

/** A revision counts the commits of all tenants, so a tenant gets none. */
function toOwnEntry(tenant: string, entry: AuditEntry): AuditEntry {
  const subject = toOwnText(tenant, entry.subject.replace(/^revision \d+: /, ''));
  return { ...entry, user: toOwnText(tenant, entry.user), subject, result: toOwnText(tenant, entry.result) };
}

/** The copy does not keep a long text in memory, as a slice would. */
function cut(text: string, most = charactersMax): string {
  return text.length > most ? [...text.slice(0, most).split(''), '…'].join('') : text;
}
