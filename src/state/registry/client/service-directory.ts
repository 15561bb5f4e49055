import type { Observable } from 'rxjs/internal/Observable';
import { defer } from 'rxjs/internal/observable/defer';
import { mergeMap } from 'rxjs/internal/operators/mergeMap';
import { ClusterError, readField } from '../../../base/errors.ts';
import { code } from '../../../config/kinds.ts';
import { readArgument } from '../../../config/method-options.ts';
import type { RegistryEntry } from '../api/registry-backend.ts';
import type { DirectoryEntry, DirectoryEvent, DirectoryFacts, DirectoryHandle, Registry } from '../api.ts';
import type { ClientContext } from './client-context.ts';
import { nameToPath } from '../api/registry-checks.ts';
import { applyEvent, type KeyDifference, watchPath } from './watch-path.ts';

/** The fields of a directory entry that describe this node, and are the same for all of its services. */
export type NodeMetadata = Omit<DirectoryEntry, 'service' | 'id' | 'facts'>;

const root = '/services';
const factsField = code("an object, such as { queue: 'mail' }", (value) => typeof value === 'object' && value !== null);

/** Instances of services, as ephemeral keys `/services/SERVICE/ID` with JSON values. */
export class ServiceDirectory {
  readonly #context: ClientContext;
  readonly #keys: Pick<Registry, 'put' | 'delete'>;
  readonly #describe: () => NodeMetadata;
  /** Number of registrations of each service by this client. It makes their instance ids unique. */
  readonly #counts = new Map<string, number>();

  constructor(context: ClientContext, keys: Pick<Registry, 'put' | 'delete'>, describe: () => NodeMetadata) {
    this.#context = context;
    this.#keys = keys;
    this.#describe = describe;
  }

  async register(service: string, initialMetadata: DirectoryFacts): Promise<DirectoryHandle> {
    const nodeMetadata = this.#describe();
    const count = (this.#counts.get(service) ?? 0) + 1;
    // The id is derived from the node name, so a restarted node overwrites its old entry.
    const id = count === 1 ? nodeMetadata.node : `${nodeMetadata.node}~${count}`;
    const path = `${nameToPath(root, service)}/${id}`;
    this.#counts.set(service, count);
    let hasLeft = false;
    let lastWrite: Promise<unknown> = Promise.resolve();
    const inOrder = async (write: () => Promise<unknown>): Promise<void> => {
      lastWrite = lastWrite.then(write, write);
      await lastWrite;
    };
    const update = async (metadata: DirectoryFacts): Promise<void> => {
      if (hasLeft) throw new ClusterError('not-found', `${id} has left service ${service}; register again`);
      readArgument('facts', factsField, metadata);
      const value = JSON.stringify({ service, id, ...nodeMetadata, facts: metadata });
      await inOrder(() => this.#keys.put(path, value, { ephemeral: true }));
    };
    const leave = (): Promise<void> => {
      hasLeft = true;
      return inOrder(() => this.#keys.delete(path));
    };
    await update(initialMetadata).catch((error: unknown) => {
      // The write may have been applied. Let the next attempt reuse the id, so that the node is not listed twice.
      if (this.#counts.get(service) === count) this.#counts.set(service, count - 1);
      throw error;
    });
    return { id, update, leave, [Symbol.asyncDispose]: leave };
  }

  async instances(service: string): Promise<readonly DirectoryEntry[]> {
    const { entries } = await this.#context.backend.list(nameToPath(root, service), false);
    return entries.flatMap((entry) => this.#read(entry) ?? []);
  }

  instances$(service: string): Observable<DirectoryEvent> {
    return defer(() => {
      const cache = new Map<string, RegistryEntry>();
      return watchPath(this.#context, nameToPath(root, service)).pipe(
        mergeMap((event) => applyEvent(cache, event).flatMap((difference) => this.#toEvents(difference))),
      );
    });
  }

  #toEvents(difference: KeyDifference): readonly DirectoryEvent[] {
    const [before, entry] = difference.map((key) => key && this.#read(key));
    if (entry !== undefined) return [{ type: before === undefined ? 'add' : 'update', entry }];
    return before === undefined ? [] : [{ type: 'remove', entry: before }];
  }

  #read({ path, value }: RegistryEntry): DirectoryEntry | undefined {
    try {
      const entry: unknown = JSON.parse(value);
      if (isDirectoryEntry(entry)) return entry;
      throw new ClusterError('invalid-value', 'a field is missing');
    } catch (error) {
      this.#context.logger.warn('a key in the service directory is not an instance and is ignored', { path, error });
      return undefined;
    }
  }
}

const fieldsByType = {
  string: ['service', 'id', 'node', 'host', 'hostName', 'mac', 'platform', 'nodeVersion'],
  number: ['port', 'pid', 'startedAtMs'],
  object: ['addresses', 'facts'],
};

function isDirectoryEntry(value: unknown): value is DirectoryEntry {
  return Object.entries(fieldsByType).every(([type, fields]) =>
    // `?? undefined` keeps `null` from passing as an object.
    fields.every((field) => typeof (readField(value, field) ?? undefined) === type),
  );
}
