import { BoundedMap } from '../../../../base/collections/bounded-map.js';
import { ClusterError, readField } from '../../../../base/errors.js';
import type { Unlisten } from '../../../../base/listeners.js';
import { sessionsOf } from '../../machine/commit-plan.js';
import { isWithin } from '../../machine/key-tree.js';
import type {
  ChangeFollower,
  CommitResult,
  RegistryBackend,
  RegistryChange,
  RegistryCommit,
  RegistryContext,
  RegistryEntry,
  RegistryListing,
} from '../../api/registry-backend.js';
import type { ServerListOptions } from '../../store-options.js';
import { EtcdGateway } from './etcd-gateway.js';

/** Leases whose time is remembered. Another node may have opened a lease, so `usualSessionMs` counts for the others. */
const leasesMax = 1000;
const usualSessionMs = 10_000;

/**
 * The registry as plain keys of etcd: revisions are etcd's, and sessions are leases. In the JSON of etcd, numbers are texts, bytes are
 * base64, and fields that are false, zero or empty are missing.
 */
export class EtcdBackend implements RegistryBackend {
  readonly #gateway: EtcdGateway;
  readonly #sessionMs = new BoundedMap<string, number>(leasesMax);

  constructor(context: RegistryContext, options: ServerListOptions) {
    this.#gateway = new EtcdGateway(context, options);
  }

  async get(path: string, stale: boolean): Promise<RegistryEntry | undefined> {
    const [found] = listOf(await this.#gateway.call('kv/range', { key: this.#key(path), serializable: stale }), 'kvs');
    return found === undefined ? undefined : this.#toEntry(found);
  }

  async list(path: string, stale: boolean): Promise<RegistryListing> {
    const answer = await this.#gateway.call('kv/range', { ...this.#range(path), serializable: stale });
    const entries = listOf(answer, 'kvs').map((pair) => this.#toEntry(pair));
    return { revision: revisionOf(answer), entries: entries.filter((entry) => isWithin(entry.path, path)) };
  }

  async commit(commit: RegistryCommit): Promise<CommitResult> {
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
    // Without any operation, etcd would check the conditions on a state that may be old.
    const failure = [{ request_range: { key: this.#key('/'), count_only: true } }];
    const answer = await this.#gateway.call('kv/txn', { compare, success, failure }).catch(allowEndedLease);
    return readField(answer, 'succeeded') === true
      ? { committed: true, revision: revisionOf(answer) }
      : { committed: false };
  }

  follow(path: string, afterRevision: number, follower: ChangeFollower): Unlisten {
    const ended = new AbortController();
    // Compaction removes a deletion at its own revision without a report. So the watch starts one revision early.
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
    // Some versions grant leases without a login. This read finds missing rights at the start.
    await this.get('/', false);
    const lease = await this.#gateway.call('lease/grant', { TTL: Math.ceil(sessionMs / 1000) });
    const granted = { id: String(readField(lease, 'ID')), sessionMs: Number(readField(lease, 'TTL')) * 1000 };
    this.#sessionMs.set(granted.id, granted.sessionMs);
    return granted;
  }

  async renewSession(id: string): Promise<boolean> {
    const sessionMs = this.#sessionMs.get(id) ?? usualSessionMs;
    // So the table forgets only leases that nobody renews.
    this.#sessionMs.set(id, sessionMs);
    // If the server hangs, time is left for another one.
    const answer = await this.#gateway.call('lease/keepalive', { ID: id }, Math.ceil(sessionMs / 4));
    return Number(readField(readField(answer, 'result'), 'TTL')) > 0;
  }

  async closeSession(id: string): Promise<void> {
    await this.#gateway.call('lease/revoke', { ID: id }).catch(allowEndedLease);
  }

  async close(): Promise<void> {
    this.#gateway.close();
  }

  /** One message of a watch never has only a part of a revision. */
  #changesOf(result: unknown, root: string): Map<number, RegistryChange[]> {
    const byRevision = new Map<number, RegistryChange[]>();
    // A report of progress. Without it, a watch of a quiet path would connect again at a revision that is long compacted.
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

  /** 0 is the character after the slash. The range of `/a` also contains neighbours such as `/a-b`. */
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

function allowEndedLease(error: unknown): void {
  if (readField(error, 'code') !== 'not-found') throw error;
}

function revisionOf(answer: unknown): number {
  return Number(readField(readField(answer, 'header'), 'revision'));
}

function listOf(answer: unknown, field: string): readonly unknown[] {
  const list = readField(answer, field);
  return Array.isArray(list) ? list : [];
}

function toBase64(text: string): string {
  return Buffer.from(text).toString('base64');
}

function fromBase64(field: unknown): string {
  return typeof field === 'string' ? Buffer.from(field, 'base64').toString() : '';
}
