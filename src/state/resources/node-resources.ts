import { decodeWith, type StandardSchema } from '../../cluster/bus/schema.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { checkFunction, optionError } from '../../base/option-checks.ts';
import { choice } from '../../config/kinds.ts';
import { readArgument } from '../../config/method-options.ts';
import type { ConfigWatcher } from './config-watchers.ts';
import type { ResourceKind } from '../../host/resource-kind.ts';
import type { ResourceCommit, Resources } from './api.ts';
import type { FindPasswordMark } from './account-hashes.ts';
import type { PasswordChange } from './hash-passwords.ts';
import type { Startup } from '../../host/startup.ts';

/** A schema of zod, valibot, arktype or another Standard Schema library. */
export type ConfigSchema<Value> = StandardSchema & {
  readonly '~standard': { readonly types?: { readonly output: Value } | undefined };
};

/** The settings of a program: documents of the kind `config`. */
export interface ClusterConfig {
  /**
   * Calls `apply` with the current value, with each new value, and with `undefined` when the document is deleted. The
   * schema also rejects an invalid value before it is committed. If `apply` throws or rejects, the node reports the
   * error and retries. Returns a function that ends the watch.
   */
  watch<Value>(name: string, schema: ConfigSchema<Value>, apply: (value: Value | undefined) => unknown): Unlisten;
}

/** The resources of a running node. */
export interface RunningResources {
  /** Saves the usage of tenants. It is called after the last client has disconnected. */
  close(): void;
  /** Hands the usage of tenants over if the node was drained. */
  stop(): Promise<void>;
  readonly commands: Resources;
  setPassword(change: PasswordChange): Promise<ResourceCommit>;
  readPasswordMarks(): Promise<FindPasswordMark>;
  watch(name: string, watcher: ConfigWatcher): Unlisten;
  /** Resolves when this node has attempted every resource that the registry has now. Rejects if it cannot read them. */
  catchUp(): Promise<void>;
  /** Starts following the registry. Resolves when every resource that listeners wait for has been attempted. */
  start(): Promise<void>;
}

/**
 * Implements `node.resources` and `node.config`, with which a program applies and watches the YAML documents that the
 * cluster runs. It is a lazy proxy for `RunningResources`. The feature is loaded only once the cluster has a registry,
 * so programs without one do not pay for it.
 */
export class NodeResources implements Resources, ClusterConfig {
  readonly #create: () => Promise<RunningResources>;
  readonly #startup: Startup;
  /**
   * Kind names that a program cannot define. The other built-in kinds are not reserved, so a program's own kind of that
   * name wins.
   */
  readonly #takenKindNames = new Set([
    'rule',
    'mqtt-broker',
    'mqtt-gateway',
    'stream',
    'bridge',
    'account',
    'role',
    'config',
  ]);
  /** Registrations of kinds and watchers that wait until the feature is loaded. */
  readonly #pendingRegistrations = new Set<(running: RunningResources) => void>();
  #loading: Promise<RunningResources> | undefined;
  #running: RunningResources | undefined;

  readonly apply: Resources['apply'] = async (...input) => (await this.#commands()).apply(...input);
  readonly diff: Resources['diff'] = async (sources) => (await this.#commands()).diff(sources);
  readonly get: Resources['get'] = async (filter) => (await this.#commands()).get(filter);
  readonly history: Resources['history'] = async (filter) => (await this.#commands()).history(filter);
  readonly rollback: Resources['rollback'] = async (...input) => (await this.#commands()).rollback(...input);
  readonly delete: Resources['delete'] = async (...input) => (await this.#commands()).delete(...input);
  readonly status: Resources['status'] = async () => (await this.#commands()).status();
  readonly wait: Resources['wait'] = async (...input) => (await this.#commands()).wait(...input);

  constructor(create: () => Promise<RunningResources>, startup: Startup) {
    this.#create = create;
    this.#startup = startup;
  }

  /** Starts running the resources of this node. Idempotent. */
  start(): void {
    if (this.#loading !== undefined) return;
    this.#loading = this.#create();
    const started = this.#loading.then((running) => {
      this.#running = running;
      for (const add of this.#pendingRegistrations) add(running);
      this.#pendingRegistrations.clear();
      return running.start();
    });
    this.#startup.add('resources', started);
  }

  /** Sets the password of an `account` resource, without checking permissions or the old password. */
  async setPassword(change: PasswordChange): Promise<ResourceCommit> {
    return (await this.#loaded()).setPassword(change);
  }

  /** Resolves with a lookup of each account's password fingerprint, by which API tokens detect a changed password. */
  async readPasswordMarks(): Promise<FindPasswordMark> {
    return (await this.#loaded()).readPasswordMarks();
  }

  async catchUp(): Promise<void> {
    return (await this.#loaded()).catchUp();
  }

  define(name: string, kind: ResourceKind): Unlisten {
    if (!/^[a-z][a-z\d-]*$/.test(name) || this.#takenKindNames.has(name)) {
      throw optionError('the name of a kind', 'give a new name of small letters, digits and "-"', name);
    }
    for (const method of ['check', 'start']) checkFunction(`${method} of the kind ${name}`, readField(kind, method));
    readArgument(
      `stage of the kind ${name}`,
      choice(['settings', 'storage', 'work', 'listener']),
      kind.stage ?? 'work',
    );
    this.#takenKindNames.add(name);
    let remove: Unlisten | undefined = this.#whenRunning(({ commands }) => commands.define(name, kind));
    return () => {
      if (remove !== undefined) this.#takenKindNames.delete(name);
      remove?.();
      remove = undefined;
    };
  }

  watch<Value>(name: string, schema: ConfigSchema<Value>, apply: (value: Value | undefined) => unknown): Unlisten {
    const decode = decodeWith(schema);
    checkFunction('the third argument of config.watch', apply);
    return this.#whenRunning((running) => running.watch(name, { decode, apply }));
  }

  #whenRunning(add: (running: RunningResources) => Unlisten): Unlisten {
    if (this.#running !== undefined) return add(this.#running);
    let remove: Unlisten = () => void this.#pendingRegistrations.delete(addLater);
    const addLater = (running: RunningResources): void => {
      remove = add(running);
    };
    this.#pendingRegistrations.add(addLater);
    return () => remove();
  }

  async #commands(): Promise<Resources> {
    return (await this.#loaded()).commands;
  }

  async #loaded(): Promise<RunningResources> {
    if (this.#loading !== undefined) return this.#loading;
    throw new ClusterError('not-found', noRegistryMessage);
  }
}

/** The error message for a node that has no registry. */
export const noRegistryMessage =
  "resources need a registry, and this node has found no voter yet: start the voters. Only if the cluster has never had a registry, start one node with --registry --data DIR, or with { registry: true, data: 'DIR' }";
