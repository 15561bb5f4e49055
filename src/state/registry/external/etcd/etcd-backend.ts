import { BoundedMap } from '../../../../base/collections/bounded-map.ts';
import { ClusterError, readField } from '../../../../base/errors.ts';
import type { Unlisten } from '../../../../base/listeners.ts';
import { sessionsOf } from '../../machine/commit-plan.ts';
import { isWithin } from '../../machine/key-tree.ts';
import type {
  ChangeFollower,
  CommitResult,
  RegistryBackend,
  RegistryChange,
  RegistryCommit,
  RegistryContext,
  RegistryEntry,
  RegistryListing,
} from '../../api/registry-backend.ts';
import type { ServerListOptions } from '../../store-options.ts';
import { EtcdGateway } from './etcd-gateway.ts';

/**
 * Number of leases whose TTL is cached. `defaultSessionMs` is assumed for the rest, such as leases that another node
 * opened.
 */
const leasesMax = 1000;
const defaultSessionMs = 10_000;

/**
 * Stores the registry as plain etcd keys. Revisions are etcd revisions, and sessions are leases. In etcd's JSON,
 * numbers are strings, bytes are base64, and fields that are false, zero or empty are omitted.
 */
export class EtcdBackend implements RegistryBackend {
  readonly #gateway: EtcdGateway;
  readonly #leaseTtlMs = new BoundedMap<string, number>(leasesMax);

  constructor(context: RegistryContext, options: ServerListOptions) {
    this.#gateway = new EtcdGateway(context, options);
  }

  async get(path: string, stale: boolean): Promise<RegistryEntry | undefined> {
    const [found] = listOf(await this.#gateway.call('kv/range', { key: this.#key(path), serializable: stale }), 'kvs');
    return found === undefined ? undefined : this.#toEntry(found);
  }

  async list(path: string, stale: boolean): Promise<RegistryListing> {
    const response = await this.#gateway.call('kv/range', { ...this.#range(path), serializable: stale });
    const entries = listOf(response, 'kvs').map((pair) => this.#toEntry(pair));
    return { revision: revisionOf(response), entries: entries.filter((entry) => isWithin(entry.path, path)) };
  }

  async commit(commit: RegistryCommit): Promise<CommitResult> {
    // A session id that is not a valid lease id cannot exist, so refuse the commit as for an ended session.
    if (!sessionsOf([commit]).every((id) => /^[1-9]\d{0,18}$/.test(id))) return { committed: false };
    const compare = commit.conditions?.map(({ path, revision }) => ({
      key: this.#key(path),
      target: 'MOD',
      mod_revision: revision,
    }));
    const success = commit.writes.map((write) =>
      write.type === 'put'
        ? { request_put: { key: this.#key(write.path), value: toBase64(write.value), lease: write.session } }
        : { request_delete_range: { key: this.#key(write.path) } },
    );
    // The failure branch has a dummy read. If a transaction had no operation, etcd would evaluate its conditions
    // against a possibly stale state.
    const failure = [{ request_range: { key: this.#key('/'), count_only: true } }];
    const response = await this.#gateway.call('kv/txn', { compare, success, failure }).catch(ignoreLeaseNotFound);
    return readField(response, 'succeeded') === true
      ? { committed: true, revision: revisionOf(response) }
      : { committed: false };
  }

  follow(path: string, afterRevision: number, follower: ChangeFollower): Unlisten {
    const ended = new AbortController();
    // Compaction silently drops a deletion at the compacted revision itself, so start the watch one revision early.
    const start = { start_revision: Math.max(1, afterRevision), progress_notify: true };
    const body = { create_request: { ...this.#range(path), ...start } };
    const onResult = (result: unknown): void => {
      if (readField(result, 'compact_revision') !== undefined) {
        throw new ClusterError('compacted', `the changes after revision ${afterRevision} are gone`);
      }
      for (const [revision, changes] of this.#changesOf(result, path)) {
        if (revision > afterRevision && !ended.signal.aborted) follower.changed(revision, changes);
      }
    };
    this.#gateway.watch(body, ended.signal, onResult).catch((error: unknown) => {
      if (!ended.signal.aborted) follower.failed(ClusterError.from(error, 'unavailable'));
    });
    return () => ended.abort();
  }

  async openSession(sessionMs: number): Promise<{ id: string; sessionMs: number }> {
    // Some etcd versions grant leases without a login. This read detects missing permissions at startup.
    await this.get('/', false);
    const lease = await this.#gateway.call('lease/grant', { TTL: Math.ceil(sessionMs / 1000) });
    const granted = { id: String(readField(lease, 'ID')), sessionMs: Number(readField(lease, 'TTL')) * 1000 };
    this.#leaseTtlMs.set(granted.id, granted.sessionMs);
    return granted;
  }

  async renewSession(id: string): Promise<boolean> {
    const sessionMs = this.#leaseTtlMs.get(id) ?? defaultSessionMs;
    // Refresh the cache entry, so that only leases that nobody renews are evicted.
    this.#leaseTtlMs.set(id, sessionMs);
    // Use a short timeout, which leaves time to try another server if this one hangs.
    const response = await this.#gateway.call('lease/keepalive', { ID: id }, Math.ceil(sessionMs / 4));
    return Number(readField(readField(response, 'result'), 'TTL')) > 0;
  }

  async closeSession(id: string): Promise<void> {
    await this.#gateway.call('lease/revoke', { ID: id }).catch(ignoreLeaseNotFound);
  }

  async close(): Promise<void> {
    this.#gateway.close();
  }

  /** Groups the events of a watch message by revision. etcd never splits a revision across messages. */
  #changesOf(result: unknown, root: string): Map<number, RegistryChange[]> {
    const byRevision = new Map<number, RegistryChange[]>();
    // A progress notification. Without it, the watch of a quiet path would reconnect at a long-compacted revision.
    if (['created', 'canceled', 'events'].every((name) => readField(result, name) === undefined)) {
      return byRevision.set(revisionOf(result), []);
    }
    for (const event of listOf(result, 'events')) {
      const entry = this.#toEntry(readField(event, 'kv'));
      if (!isWithin(entry.path, root)) continue;
      const changes = byRevision.get(entry.revision) ?? [];
      changes.push(
        readField(event, 'type') === 'DELETE' ? { type: 'delete', path: entry.path } : { type: 'put', ...entry },
      );
      byRevision.set(entry.revision, changes);
    }
    return byRevision;
  }

  #key(path: string): string {
    return toBase64(`${this.#gateway.root}${path}`);
  }

  /**
   * Returns the key range of a subtree. It ends at `0`, the character after the slash, so the range of `/a` also
   * contains siblings such as `/a-b`.
   */
  #range(path: string): object {
    return { key: this.#key(path), range_end: this.#key(path === '/' ? '0' : `${path}0`) };
  }

  #toEntry(pair: unknown): RegistryEntry {
    const session = readField(pair, 'lease');
    return {
      path: fromBase64(readField(pair, 'key')).slice(this.#gateway.root.length),
      value: fromBase64(readField(pair, 'value')),
      revision: Number(readField(pair, 'mod_revision')),
      created: Number(readField(pair, 'create_revision')),
      ...(typeof session === 'string' ? { session } : {}),
    };
  }
}

function ignoreLeaseNotFound(error: unknown): void {
  if (readField(error, 'code') !== 'not-found') throw error;
}

function revisionOf(response: unknown): number {
  return Number(readField(readField(response, 'header'), 'revision'));
}

function listOf(response: unknown, field: string): readonly unknown[] {
  const list = readField(response, field);
  return Array.isArray(list) ? list : [];
}

function toBase64(text: string): string {
  return Buffer.from(text).toString('base64');
}

function fromBase64(field: unknown): string {
  return typeof field === 'string' ? Buffer.from(field, 'base64').toString() : '';
}
