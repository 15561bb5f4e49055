import type { Clock } from '../base/clock.ts';
import type { Logger } from '../base/logger.ts';
import { stripTenantPrefixes } from '../base/tenant-names.ts';
import { type AuditEntry, type AuditHost, type AuditKind, AuditStore } from './audit-store.ts';
import { type AuditSubject, subjectPartMax } from './operations/audit-rule.ts';
import { LimitedLog } from '../base/limited-log.ts';
import { Listeners, type Unlisten } from '../base/listeners.ts';

/** Input of `AuditLog.record`. If `subject` is a list, each of its strings gets its own entry. */
export type AuditChange = Omit<AuditEntry, 'atMs' | 'node' | 'subject'> & {
  readonly subject: AuditSubject;
  /** The account of `user`, whose tenant may read the entry. Empty if the user has no account. @defaultValue `user` */
  readonly account?: string;
};

const entriesMax = 1000;
const charactersMax = 300;

/**
 * Records who attempted which change or login, for example through a console or the command line. Each entry is written
 * to the logger and published on the bus, where a stream can record it. The node also retains the newest entries for
 * `read`. An entry belongs to the tenant of its user's account, if any; the operator can read all entries.
 */
export class AuditLog {
  readonly #node: AuditHost;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #warnings: LimitedLog;
  readonly #listeners = new Listeners<AuditEntry>();
  #lazyStore: AuditStore | undefined;

  constructor(node: AuditHost) {
    const { clock, logger } = node.parts;
    this.#node = node;
    this.#clock = clock;
    this.#logger = logger;
    this.#warnings = new LimitedLog(logger, clock);
  }

  /**
   * Opened lazily: listeners are added before the node has opened its storage, whereas entries and queries come
   * afterwards.
   */
  get #store(): AuditStore {
    return (this.#lazyStore ??= new AuditStore(this.#node, entriesMax));
  }

  record({ subject, account, ...change }: AuditChange, kind: AuditKind = 'other'): void {
    const subjects =
      typeof subject === 'string' ? [truncate(subject)] : subject.map((part) => truncate(part, subjectPartMax));
    const [user, from, action, result] = [
      truncate(change.user),
      truncate(change.from),
      truncate(change.action),
      truncate(change.result),
    ];
    const owner = this.#node.parts.access.findTenantOf(account ?? change.user);
    // The removal of a tenant finishes only when none of its data is left, which includes audit entries. Its devices
    // keep trying to log in meanwhile, so the entries about those attempts are not assigned to the tenant.
    const tenant = owner?.phase === 'removing' ? undefined : owner?.name;
    for (const part of subjects) this.#add({ user, from, action, subject: part, result }, kind, tenant);
  }

  #add(fields: Omit<AuditEntry, 'atMs' | 'node'>, kind: AuditKind, tenant: string | undefined): void {
    const entry = { atMs: this.#clock.wallMs(), node: this.#node.name, ...fields };
    this.#store.add(entry, kind, tenant);
    this.#logger.info('audit', fields);
    this.#listeners.tell(entry);
    try {
      this.#node.bus.publish('/audit/console', entry);
    } catch (error) {
      // The audited change has already happened, so do not throw. A stopping node cannot always publish.
      if (this.#node.state !== 'running') return;
      this.#warnings.warn('an audit entry was not published: let the hooks of the bus allow /audit/console', { error });
    }
  }

  listen(listener: (entry: AuditEntry) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  /**
   * Returns the newest entries that contain `search`, newest first. A tenant gets only its own entries, and the search
   * matches only what that tenant can see.
   */
  read(search: string, limit: number, tenant?: string): readonly AuditEntry[] {
    return this.#store
      .list()
      .filter((stored) => tenant === undefined || stored.tenant === tenant)
      .map(({ entry }) => (tenant === undefined ? entry : toTenantEntry(tenant, entry)))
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

  /**
   * Detaches all entries from a tenant, so that only the operator can read them. Rejects unless the change is on disk.
   */
  detachTenant(tenant: string): Promise<void> {
    return this.#store.detachTenant(tenant);
  }
}

/**
 * Converts an entry to the tenant's view, in which names have no tenant prefix. The subject of a configuration change
 * begins with its revision number. That is removed, because it would reveal how many changes other tenants make.
 */
function toTenantEntry(tenant: string, entry: AuditEntry): AuditEntry {
  const subject = stripTenantPrefixes(tenant, entry.subject.replace(/^revision \d+: /, ''));
  return {
    ...entry,
    user: stripTenantPrefixes(tenant, entry.user),
    subject,
    result: stripTenantPrefixes(tenant, entry.result),
  };
}

/** Truncates a string. The result is copied, because a slice would keep the long original in memory. */
function truncate(text: string, lengthMax = charactersMax): string {
  return text.length > lengthMax ? [...text.slice(0, lengthMax).split(''), '…'].join('') : text;
}
