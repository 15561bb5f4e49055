import { withYaml } from '../../config/yaml.ts';
import { Backlog } from '../../base/backlog.ts';
import { ClusterError } from '../../base/errors.ts';
import { createSerializer } from '../../base/time/serializer.ts';
import { finishWithPauses } from '../../base/time/slices.ts';
import { createSharedYield } from '../../base/time/turns.ts';
import type { Registry } from '../registry/api.ts';
import type { RegistryWrite } from '../registry/api/registry-backend.ts';
import type {
  CommitOptions,
  ResourceChange,
  ResourceCommit,
  ResourceDifference,
  ResourceFault,
  ResourceInfo,
  ResourceRevision,
  ResourceSource,
} from './api.ts';
import { locateError, namesTenant } from './api/open-document.ts';
import { type Digest, type Draft, toFileErrors, readSources, combineErrors, textLengthMax } from './read-sources.ts';
import { checkInCluster } from './resource-checker.ts';
import { headPath, type IsErased, type LogWrites, type ResourceLog, type Encryption } from './resource-log.ts';
import type { ResourceMirror } from './resource-mirror.ts';
import { findNewSecret } from './find-new-secret.ts';
import { sortByNeeds } from './sort-by-needs.ts';
import {
  isSameResource,
  kindOf,
  matchesFilter,
  type ResourceSet,
  sourceOf,
  type StoredResource,
} from './stored-resource.ts';
import { showResource } from './api/hide-secrets.ts';
import { type ExistingYaml, restoreHidden } from './restore-hidden.ts';
import { Administrators } from './administrators.ts';
import type { FixedAccess } from '../../cluster/access/api.ts';
import { choosePassword, hashPasswords, keepChosenPasswords, type PasswordChange } from './hash-passwords.ts';
import { passwordLengthMin } from '../../cluster/access/options.ts';
import type { Passwords } from '../../cluster/access/passwords.ts';
import type { DataKeys } from '../../host/data-keys.ts';
import type { Field } from '../../config/field.ts';
import { readLoginName } from '../../base/tenant-names.ts';
import type { YamlLimits } from '../../config/yaml-limits.ts';
import type { ReadContext } from './source-documents.ts';
import { checkTenantQuotas } from './tenant-documents.ts';
import { AccountHashes, accountToId, type FindPasswordMark } from './account-hashes.ts';
import { findWarnings, withBroken } from './find-broken.ts';
import { compareBefore } from './compare-before.ts';
import { checkPlainRollback, toPasswordFile } from './plain-rollback.ts';
import { changesToMarkers, findNewTenants } from './tenants/deleted-tenants.ts';
import { preservePhases, ownerOf, refuseRemoving, withoutTenant } from './tenants/tenant-phases.ts';
import { findLosses, isInGracePeriod, type LossDeps, withPurges } from './find-losses.ts';

export interface EditorDeps extends LossDeps {
  readonly registry: Registry;
  readonly mirror: ResourceMirror;
  readonly digest: Digest;
  readonly passwords: Passwords;
  /** The accounts from the node's options. */
  readonly fixedAccess: FixedAccess;
  readonly dataKeys: DataKeys;
  /** Whether a commit can reach a disk: that of a member, or of an external registry. */
  readonly reachesDisk: () => boolean;
  /** Parser limits for the documents of operators. Tenants have their own. */
  readonly yamlLimits: YamlLimits;
  /** Returns the field declarations of a built-in kind. */
  readonly findFields: (kind: string) => Field | undefined;
  /** Returns an alphanumeric id that no other writer generates. */
  readonly createUniqueId: () => string;
  /**
   * Rejects if one of these new tenants has the name of a deleted one that may have left data, which the new tenant
   * would inherit.
   */
  readonly refuseDeleted: (tenants: readonly string[]) => Promise<void>;
  /** Logs a warning if data exists under the name of one of these new tenants. */
  readonly warnOfData: (tenants: readonly string[]) => Promise<void>;
}

/** Computes the resources after a command from the current log. It runs again for each commit attempt. */
type Edit = (log: ResourceLog) => {
  /** The description of the commit in the history, such as `apply plant.yaml`. */
  readonly note: string;
  /** All resources after the command. */
  readonly next: ResourceSet;
  /** The documents that the command was given. */
  readonly given?: readonly StoredResource[];
  /** The ids that a `delete` was given. */
  readonly ids?: readonly string[];
  /** Selects the resources to erase from the history. Set only in the last step of a tenant's removal. */
  readonly isErased?: IsErased;
};

/** Limit on the number of resources in the cluster. */
const resourcesMax = 10_000;
/** Limit on the characters of all resources together, including their attached files. */
const lengthMax = 67_108_864;
/** Limit on commit attempts. An attempt fails only if another node has committed first. */
const triesMax = 50;
/**
 * Limit on the unused keys that one registry transaction deletes. Together with `markersMax`, it stays within etcd's
 * limit of 128 writes.
 */
const deletionsMax = 100;
/** Limit on the markers that one registry transaction writes. A marker is a key that records a deleted tenant. */
const markersMax = 25;
/** Longer inputs are parsed one at a time, because their syntax trees together could fill the heap. */
const shortLengthMax = 16_384;
/**
 * Limits on the characters that wait for parsing and checking. All operators share one limit, and each tenant has its
 * own. A request counts as its length plus 1,000, so that the number of tiny requests is limited too.
 */
const waitingLengthMax = { ofOperators: 16_000_000, ofTenant: 1_000_000 };
/**
 * Finding the line of an error reparses its document. After this many characters in total, errors are reported at the
 * first line.
 */
const locatedLengthMax = 16_384;

/** Options of a commit that a user or a program requests. */
export interface EditOptions extends CommitOptions {
  /**
   * The login of the user who makes the change. If it is set, a change that leaves no administrator account is
   * rejected. It is omitted if the user has confirmed the change with `--yes`.
   */
  readonly author?: string | undefined;
}

/**
 * Implements the commands that read and change the cluster's resources, for `node.resources` and the resource service.
 * A resource is a YAML document that nodes run, and its kind is the code that checks and runs it. Resources are stored
 * in the registry as a log of commits. The *head* is the registry key that lists those commits, and `mirror` is this
 * node's replica of the log.
 *
 * A change has two phases. First the documents are parsed, their secrets restored or hashed, and their kinds check
 * them, which may involve other nodes. That yields an `Edit`, a function from the current log to the next set of
 * resources. Then `#commit` runs the edit against the newest log, and writes the result on condition that the head is
 * unchanged. If another node was faster, it runs the edit again.
 *
 * The commits of one node are serialized. A commit is atomic, because it becomes visible only with the write of the
 * head. Parsing yields to the event loop, and its queue is bounded for each tenant.
 */
export class ResourceEditor {
  readonly #deps: EditorDeps;
  /** Serializes the commits of this node. */
  readonly #serialize = createSerializer();
  /** Serializes the parsing of long inputs. Tenants have their own queue, so that they do not delay an operator. */
  readonly #longInputQueues = { ofTenants: createSerializer(), ofOperators: createSerializer() };
  readonly #backlog = new Backlog('too many documents wait to be checked: try again when those are done');
  readonly #pause: () => Promise<void>;
  readonly #hashes: AccountHashes;
  readonly #administrators: Administrators;
  /**
   * Cache of `show`. The console lists the resources every few seconds, and without a cache a node with thousands of
   * documents would be parsing all the time.
   */
  readonly #shown = new WeakMap<StoredResource, Promise<string>>();

  constructor(deps: EditorDeps) {
    this.#deps = deps;
    this.#pause = createSharedYield(deps.clock);
    this.#hashes = new AccountHashes(deps.clock, this.#pause);
    this.#administrators = new Administrators(deps.clock, this.#pause, deps.fixedAccess);
  }

  async apply(sources: readonly ResourceSource[], options: EditOptions = {}): Promise<ResourceCommit> {
    const edit = await this.#prepare(sources, options.dryRun !== true);
    const requireUnchanged = await compareBefore(sources, this.#deps.mirror, (resource) => this.#show(resource));
    return this.#commit((log) => {
      requireUnchanged(log.resources);
      return edit(log);
    }, options);
  }

  /** Returns the documents as `apply` would store them, after the same validation. */
  async readDrafts(sources: readonly ResourceSource[]): Promise<readonly StoredResource[]> {
    const edit = await this.#prepare(sources);
    return edit((await this.#deps.mirror.current()).log).given ?? [];
  }

  async diff(sources: readonly ResourceSource[]): Promise<readonly ResourceDifference[]> {
    const edit = await this.#prepare(sources);
    const { log } = await this.#deps.mirror.current();
    const { next } = edit(log);
    const pause = this.#pause;
    const differences: ResourceDifference[] = [];
    for (const { id, action } of compare(log.resources, next)) {
      await pause();
      const before = await this.#show(log.resources.get(id));
      await pause();
      differences.push({ id, action, before, after: await this.#show(next.get(id)) });
    }
    return withBroken(this.#deps, (await findLosses(this.#deps, { log, next, changes: differences })).changes, next);
  }

  /** Sets the password of an `account` resource, without checking permissions or the old password. */
  async setPassword({ account, password, by }: PasswordChange): Promise<ResourceCommit> {
    const { mirror, passwords } = this.#deps;
    if (password.length < passwordLengthMin) {
      throw new ClusterError('invalid-options', `give a password of at least ${passwordLengthMin} characters`);
    }
    const { tenant } = readLoginName(account);
    const hash = await passwords.hash(password, tenant);
    const stored = (await mirror.current()).log.resources.get(accountToId(account));
    if (stored === undefined) throw new ClusterError('not-found', `there is no resource account/${account}`);
    const { text, chosenPassword } = await choosePassword(stored, hash, passwords);
    const source = { file: toPasswordFile(by), text, files: stored.files };
    // Submit the document as its original author did. If its YAML has the field `tenant`, it is submitted as the
    // operator's, because it may also select nodes, which a tenant is not allowed to do. Otherwise it needs the tenant
    // of the account to get the right id.
    const hasTenantField = namesTenant(sourceOf(stored));
    const edit = await this.#check([hasTenantField ? source : { ...source, tenant }], [stored]);
    return this.#commit(amend(edit, (given) => given.map((resource) => ({ ...resource, chosenPassword }))));
  }

  /** Resolves with a lookup of each account's password fingerprint, by which API tokens detect a changed password. */
  async readPasswordMarks(): Promise<FindPasswordMark> {
    const { mirror, digest } = this.#deps;
    return this.#hashes.toMarks((await mirror.current()).log.resources, digest);
  }

  async get(filter?: string): Promise<readonly ResourceInfo[]> {
    const { resources } = await this.#readLatestAvailableLog();
    const pause = this.#pause;
    const infos: ResourceInfo[] = [];
    for (const resource of Array.from(resources.values()).filter(({ id }) => matchesFilter(id, filter))) {
      await pause();
      const { id, revision, nodes } = resource;
      infos.push({ id, revision, nodes, text: await this.#show(resource) });
    }
    return infos;
  }

  async history(filter?: string): Promise<readonly ResourceRevision[]> {
    return historyOf(await this.#readLatestAvailableLog(), filter);
  }

  rollback(targetRevision?: number, filter?: string, options: EditOptions = {}): Promise<ResourceCommit> {
    return this.#commit((log) => {
      const last = log.commits.findLast(({ changes }) => changes.some(({ id }) => matchesFilter(id, filter)));
      if (last === undefined) {
        throw new ClusterError('not-found', `the history has no change of ${filter ?? 'resources'}`);
      }
      if (targetRevision === undefined) checkPlainRollback(last, filter);
      const revision = targetRevision ?? last.revision - 1;
      const first = log.commits[0]?.revision ?? 1;
      // If the history is complete, a rollback can go to revision 0, the empty state. Otherwise older commits were
      // merged into the first one.
      const oldest = first === 1 ? 0 : first;
      if (!Number.isInteger(revision) || revision < oldest || revision > log.revision) {
        throw new ClusterError(
          'not-found',
          `there is no revision ${revision}: the history has ${oldest} to ${log.revision}`,
        );
      }
      const untouched = [...log.resources].filter(([id]) => !matchesFilter(id, filter));
      const restored = [...log.at(revision)].filter(([id]) => matchesFilter(id, filter));
      return { note: `rollback to ${revision}`, next: checkSet(new Map([...untouched, ...restored])) };
    }, options);
  }

  delete(ids: readonly string[], options: EditOptions = {}): Promise<ResourceCommit> {
    return this.#commit((log) => {
      const next = new Map(log.resources);
      for (const id of new Set(ids)) {
        const hasRetainedData = options.purge === true && isInGracePeriod(log, id, this.#deps.clock.wallMs());
        if (!next.delete(id) && !hasRetainedData) {
          throw new ClusterError('not-found', `there is no resource ${id}: give kind/name`);
        }
      }
      return { note: 'delete', next: checkSet(next), ids };
    }, options);
  }

  /** Commits the result of applying `toNext` to the newest resources. `toNext` may be called several times. */
  change(note: string, toNext: (resources: ResourceSet) => ResourceSet): Promise<ResourceCommit> {
    return this.#commit((log) => ({ note, next: checkSet(toNext(log.resources)) }));
  }

  /** Deletes a tenant and its resources, also from the history, unless `isDue` returns false. */
  async erase(tenant: string, isDue: (log: ResourceLog) => boolean): Promise<ResourceCommit> {
    const result = await this.#commit((log) => ({
      note: 'remove a tenant',
      next: isDue(log) ? checkSet(withoutTenant(log.resources, tenant)) : log.resources,
      isErased: (id) => ownerOf(id) === tenant,
    }));
    await this.#serialize(async () => this.#deleteUnused((await this.#deps.mirror.current()).headRevision));
    return result;
  }

  /**
   * Re-encrypts the history with the encryption key whose id is `key`, as a commit without changes. If that is already
   * done, it deletes the registry keys that hold the old commits. Resolves with whether it wrote anything.
   */
  reencrypt(key: string): Promise<boolean> {
    const { mirror, clock, createUniqueId: unique, dataKeys } = this.#deps;
    return this.#serialize(async () => {
      const { log, headRevision } = await mirror.current();
      if (!log.isEncryptedWith(key)) {
        const commit = {
          revision: log.revision + 1,
          atMs: clock.wallMs(),
          note: 'encrypt',
          changes: [],
          resources: [],
        };
        return this.#write(
          log.append(commit, unique(), { keys: dataKeys, key, rewritesOldCommits: true }),
          headRevision,
        );
      }
      return this.#deleteUnused(headRevision);
    });
  }

  /** Deletes the registry keys that the head no longer refers to. Resolves with whether there were any. */
  async #deleteUnused(headRevision: number): Promise<boolean> {
    const { mirror, registry } = this.#deps;
    const unused = mirror.findUnused();
    const hasUnused = unused.length > 0;
    while (unused.length > 0) {
      await registry.commit({
        conditions: [{ path: headPath, revision: headRevision }],
        writes: takeDeletions(unused),
      });
    }
    return hasUnused;
  }

  /** Returns the YAML of a resource with its secrets hidden. */
  #show(resource: StoredResource | undefined): Promise<string> {
    if (resource === undefined) return Promise.resolve('');
    const { clock, findFields } = this.#deps;
    const hide = (): Promise<string> =>
      finishWithPauses(showResource(resource, findFields(kindOf(resource.id))), this.#pause);
    const text = this.#shown.get(resource) ?? withYaml(clock, sourceOf(resource), hide);
    this.#shown.set(resource, text);
    return text;
  }

  /**
   * Returns the sources with the stored secrets in place of `!hidden`, and the resources from which these were taken.
   */
  async #withSecrets(
    inputSources: readonly ResourceSource[],
  ): Promise<[readonly ResourceSource[], readonly StoredResource[]]> {
    if (!inputSources.some(needsSecrets)) return [inputSources, []];
    const { log } = await this.#deps.mirror.current();
    const secretOrigins: StoredResource[] = [];
    const find = async (id: string): Promise<ExistingYaml | undefined> => {
      const resource = log.resources.get(id);
      if (resource === undefined) return undefined;
      secretOrigins.push(resource);
      return { stored: sourceOf(resource), shown: await this.#show(resource) };
    };
    const readContext = this.#createReadContext();
    const sources: ResourceSource[] = [];
    for (const one of inputSources) {
      sources.push(needsSecrets(one) ? { ...one, text: await restoreHidden(one, find, readContext) } : one);
    }
    return [sources, secretOrigins];
  }

  #createReadContext(): ReadContext {
    const { yamlLimits: limits, clock } = this.#deps;
    return { limits, pause: this.#pause, withYaml: (text, use) => withYaml(clock, text, use) };
  }

  /**
   * Runs the first phase of a change within the limits on waiting input, and returns its edit. `willCommit` is false if
   * nothing will be committed, as for `diff` or a dry run. A concurrent change is then no conflict.
   */
  async #prepare(sources: readonly ResourceSource[], willCommit = false): Promise<Edit> {
    const length = sources.reduce((sum, { text }) => sum + text.length, 0);
    const files = sources.flatMap((one) => Object.values(one.files ?? {}));
    const size = files.reduce((sum, { base64 }) => sum + base64.length, length + 1000);
    const tenant = sources[0]?.tenant;
    const lengthLimit = tenant === undefined ? waitingLengthMax.ofOperators : waitingLengthMax.ofTenant;
    const release = this.#backlog.add(tenant ?? '', size, lengthLimit);
    const serialize = tenant === undefined ? this.#longInputQueues.ofOperators : this.#longInputQueues.ofTenants;
    const prepare = (): Promise<Edit> => this.#prepareNow(sources, willCommit);
    try {
      return await (length <= shortLengthMax ? prepare() : serialize(prepare));
    } finally {
      release();
    }
  }

  async #prepareNow(inputSources: readonly ResourceSource[], willCommit: boolean): Promise<Edit> {
    const { mirror, passwords } = this.#deps;
    const [restored, secretOrigins] = await this.#withSecrets(inputSources);
    const sources: ResourceSource[] = [];
    const readContext = this.#createReadContext();
    const resourcesAtHashing = mirror.log.resources;
    for (const one of restored) sources.push(await hashPasswords(one, resourcesAtHashing, passwords, readContext));
    // Carry over what the YAML does not contain: passwords that users have chosen themselves, and the lifecycle phases
    // of tenants.
    return amend(await this.#check(sources, willCommit ? secretOrigins : [], willCommit), (drafts, current) => [
      ...keepChosenPasswords(drafts, resourcesAtHashing, willCommit ? current : resourcesAtHashing),
      ...preservePhases(drafts, current),
    ]);
  }

  /**
   * Parses and validates the YAML files, and returns their edit. `secretOrigins` are the stored resources from which
   * secrets were copied into the files; the edit fails if one of them has changed since. Warnings are logged only if
   * `willCommit` is true.
   */
  async #check(
    sources: readonly ResourceSource[],
    secretOrigins: readonly StoredResource[],
    willCommit = false,
  ): Promise<Edit> {
    const { drafts, faults: errors } = await readSources(sources, this.#deps.digest, this.#createReadContext());
    // Skip the documents that are unchanged, because they were checked before their commit. Those with `${` are checked
    // again, because a stored document may have a literal placeholder, which a new one must not.
    const storedResources = this.#deps.mirror.log.resources;
    const changed = Array.from(drafts.values(), ({ resource }) => resource).filter(
      (one) => !isSameResource(storedResources.get(one.id), one) || one.source.includes('${'),
    );
    const verdicts = await checkInCluster(this.#deps, changed);
    const checked = new Map<string, StoredResource>();
    for (const [id, draft] of drafts) {
      const verdict = verdicts.get(id);
      const needs =
        verdict === undefined ? (storedResources.get(id)?.needs ?? []) : [...draft.resource.needs, ...verdict.needs];
      errors.push(...toFileErrors(draft, verdict?.faults ?? []));
      checked.set(id, { ...draft.resource, needs });
    }
    if (errors.length > 0) throw combineErrors(errors);
    if (sources.some(({ tenant }) => tenant !== undefined)) {
      await this.#hashes.rejectCostlyHashes(changed, storedResources);
    }
    if (changed.some(({ id }) => kindOf(id) === 'tenant')) {
      const added = findNewTenants(changed, (await this.#deps.mirror.current()).log.resources);
      await this.#deps.refuseDeleted(added);
      if (willCommit) await this.#deps.warnOfData(added);
    }
    const note = `apply ${sources.map(({ file }) => file).join(' ')}`.slice(0, 200);
    return (log) => {
      // If somebody has changed a resource since its secrets were copied, this commit would bring the old ones back.
      const modified = secretOrigins.find(({ id, revision }) => log.resources.get(id)?.revision !== revision);
      if (modified !== undefined) throw new ClusterError('conflict', `${modified.id} has just been changed: try again`);
      return { note, next: checkSet(new Map([...log.resources, ...checked]), drafts), given: [...checked.values()] };
    };
  }

  /** Returns the newest log, or this node's replica if the registry cannot be reached and the replica is not empty. */
  async #readLatestAvailableLog(): Promise<ResourceLog> {
    const { mirror } = this.#deps;
    try {
      return (await mirror.current()).log;
    } catch (error) {
      if (mirror.log.revision === 0) throw error;
      return mirror.log;
    }
  }

  /**
   * Commits an edit, and adds warnings and broken dependents to the result. Data that it discards normally stays for a
   * grace period, in which a rollback restores it. Without `options`, as for the removal of a tenant, there is no such
   * period.
   */
  async #commit(edit: Edit, options?: EditOptions): Promise<ResourceCommit> {
    const { revision, changes, next, given } = await this.#serialize(() => this.#commitWithRetries(edit, options));
    const warnings = await findWarnings(this.#deps, given, next);
    return {
      revision,
      changes: await withBroken(this.#deps, changes, next),
      ...(warnings.length > 0 && { warnings }),
      ...(options?.dryRun === true && { dryRun: true }),
    };
  }

  async #commitWithRetries(
    edit: Edit,
    options: EditOptions | undefined,
  ): Promise<ResourceCommit & Required<Pick<ReturnType<Edit>, 'next' | 'given'>>> {
    const { mirror, clock, createUniqueId: unique } = this.#deps;
    const { author, dryRun, purge } = { ...options };
    for (let tries = 0; tries < triesMax; tries += 1) {
      const { log, headRevision } = await mirror.current();
      const { note, next, isErased, given = [], ids = given.map(({ id }) => id) } = edit(log);
      const changes = compare(log.resources, next);
      // A tenant that is being removed accepts no changes, except the erasure itself.
      if (isErased === undefined) refuseRemoving(changes, log.resources);
      if (author !== undefined && changes.length > 0) {
        await this.#administrators.requireAdministrator(author, log.resources, next);
      }
      const changed = changes.flatMap(({ id }) => next.get(id) ?? []);
      const encryption = await this.#chooseEncryption(log, changed);
      const planned = { log, next, changes, purged: purge === true ? ids : undefined };
      const { graces: gracePeriods, changes: described } = options
        ? await findLosses(this.#deps, planned)
        : { graces: [], changes };
      const result = { revision: log.revision, changes: withPurges(described, gracePeriods), next, given };
      if (dryRun === true || changes.length + gracePeriods.length === 0) return result;
      const revision = log.revision + 1;
      const resources: StoredResource[] = [];
      for (const resource of changed) resources.push({ ...resource, revision });
      const writes = log.append(
        {
          revision,
          atMs: clock.wallMs(),
          note,
          changes,
          resources,
          ...(gracePeriods.length > 0 && { graces: gracePeriods }),
        },
        unique(),
        encryption,
        isErased,
      );
      const markers = changesToMarkers(changes, isErased);
      if (await this.#write(writes, headRevision, markers)) return { ...result, revision };
    }
    throw new ClusterError('conflict', 'other nodes change the resources all the time: try again');
  }

  /** Returns how to encrypt a commit. It may stay plain only if it stores no new secret; otherwise this rejects. */
  async #chooseEncryption(log: ResourceLog, changed: readonly StoredResource[]): Promise<Encryption | undefined> {
    const { dataKeys: keys, reachesDisk, clock, findFields } = this.#deps;
    const key = keys.keyChoice?.keyToWrite();
    if (key !== undefined) return { keys, key };
    if (!reachesDisk()) return undefined;
    const secret = await findNewSecret({ clock, findFields, pause: this.#pause }, log, changed);
    return secret === undefined ? undefined : { keys, key: keys.requireKey(secret) };
  }

  /**
   * Writes a commit to the registry, on condition that the head key is still at `headRevision`. Resolves with false if
   * another writer was faster.
   *
   * The JSON of the commit is split into `parts`. Each takes one transaction, and the last of these also writes the
   * head. Every transaction deletes some unused keys on the way.
   *
   * `markers` set or clear the keys that record deleted tenants. Those that do not fit into the last transaction are
   * written first, so that no tenant is deleted without its marker.
   */
  async #write(
    { parts, head }: LogWrites,
    headRevision: number,
    markers: readonly RegistryWrite[] = [],
  ): Promise<boolean> {
    const { registry, mirror } = this.#deps;
    const unused = mirror.findUnused();
    const transactions = parts.map(([path, value]): RegistryWrite[] => [{ type: 'put', path, value }]);
    transactions.at(-1)?.push({ type: 'put', path: headPath, value: head }, ...markers.slice(0, markersMax));
    for (let at = markersMax; at < markers.length; at += markersMax) {
      transactions.unshift(markers.slice(at, at + markersMax));
    }
    for (const writes of transactions) {
      const { committed } = await registry.commit({
        conditions: [{ path: headPath, revision: headRevision }],
        writes: [...writes, ...takeDeletions(unused)],
      });
      if (!committed) return false;
    }
    return true;
  }
}

/** Wraps an edit, so that the documents that `replace` returns override those that it was given. */
function amend(
  edit: Edit,
  replace: (given: readonly StoredResource[], current: ResourceSet) => readonly StoredResource[],
): Edit {
  return (log) => {
    const result = edit(log);
    const replaced = replace(result.given ?? [], log.resources).map((one) => [one.id, one] as const);
    return replaced.length === 0 ? result : { ...result, next: new Map([...result.next, ...replaced]) };
  };
}

function takeDeletions(paths: string[]): { readonly type: 'delete'; readonly path: string }[] {
  return paths.splice(0, deletionsMax).map((path) => ({ type: 'delete', path }));
}

function needsSecrets({ text }: ResourceSource): boolean {
  return text.length <= textLengthMax && text.includes('!hidden');
}

function historyOf({ commits }: ResourceLog, filter: string | undefined): readonly ResourceRevision[] {
  return commits
    .map(({ revision, atMs, note, changes }) => ({
      revision,
      atMs,
      note,
      changes: changes.filter(({ id }) => matchesFilter(id, filter)),
    }))
    .filter(({ changes }) => changes.length > 0);
}

function compare(current: ResourceSet, next: ResourceSet): readonly ResourceChange[] {
  const changes: ResourceChange[] = [];
  for (const id of current.keys()) if (!next.has(id)) changes.push({ id, action: 'deleted' });
  for (const [id, resource] of next) {
    if (!isSameResource(current.get(id), resource)) {
      changes.push({ id, action: current.has(id) ? 'changed' : 'created' });
    }
  }
  return changes;
}

/** Throws if a dependency is missing or cyclic, or if the resources exceed a limit. */
function checkSet(resources: ResourceSet, drafts: ReadonlyMap<string, Draft> = new Map()): ResourceSet {
  const errors: ResourceFault[] = [];
  let locatedLength = 0;
  const report = (id: string, message: string): void => {
    const draft = drafts.get(id);
    if (draft === undefined) throw new ClusterError('invalid-options', `nothing was changed: ${id} ${message}`);
    const source = sourceOf(draft.resource);
    locatedLength += source.length;
    const found = locatedLength <= locatedLengthMax ? locateError(source, message) : [{ line: 1, column: 1, message }];
    errors.push(...toFileErrors(draft, found));
  };
  let length = 0;
  for (const resource of resources.values()) {
    const { id, needs, files } = resource;
    for (const need of needs) if (!resources.has(need)) report(id, `needs ${need}, which would be missing`);
    length += Object.values(files).reduce((sum, { base64 }) => sum + base64.length, sourceOf(resource).length);
  }
  sortByNeeds(resources, (ids) =>
    report(ids.find((id) => drafts.has(id)) ?? ids[0] ?? '', `needs itself: ${ids.join(' > ')}`),
  );
  if (errors.length > 0) throw combineErrors(errors);
  checkTenantQuotas(resources);
  if (resources.size <= resourcesMax && length <= lengthMax) return resources;
  const limit = `a cluster takes ${resourcesMax} resources with ${lengthMax} characters`;
  throw new ClusterError('too-large', `${limit}; these would be ${resources.size} with ${length}`);
}
