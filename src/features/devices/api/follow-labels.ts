import { isLabelSelector, type Labels, selects } from '../../../cluster/access/scope.ts';
import type { BusEvent } from '../../../cluster/bus/api.ts';
import { readField } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { readLoginName, toClusterName } from '../../../base/tenant-names.ts';
import { every } from '../../../base/time/every.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import { eachPage } from '../../../host/operations/paging.ts';
import { findStateName } from '../directory/device-name.ts';
import { devicesContract } from '../operations.ts';
import { loadDevices } from './directory.ts';
import { followTopics } from './protocol-topics.ts';

/**
 * Caches on this node the device labels that the permissions of accounts refer to. An account may be limited to devices
 * by a label selector such as `site=north`, and the permission check of a message cannot wait for the device directory.
 * The cache is idle while no account refers to a label.
 *
 * Also caches which MQTT topics belong to which devices, and resolves after the first fetch of that. Every entry point
 * for accounts calls this.
 */
export async function followLabels(node: HostNode): Promise<void> {
  followerOf(node);
  await followTopics(node).firstFetch;
}

/**
 * False until the labels that accounts refer to have been read. Until then, an account may wrongly appear to have no
 * permission for a device.
 */
export function knowsLabels(node: HostNode): boolean {
  return followerOf(node).hasReadLabels;
}

/**
 * Starts the directory if no node runs it. The directory starts only on first use, although it may have stored labels.
 */
export async function ensureDirectory(node: HostNode): Promise<void> {
  if (hostOf(node).clusterParts.rpc.instances(devicesContract).length === 0) await loadDevices(node);
}

function followerOf(node: HostNode): LabelFollower {
  return hostOf(node).keep('labels of rights', () => new LabelFollower(node));
}

/**
 * Keeps `access.labels` up to date for the devices that match a label selector of some account. It applies device
 * events, and rereads the directory periodically and after gaps.
 */
class LabelFollower {
  /** False until the labels for the current selectors have been read once. */
  hasReadLabels = true;
  readonly #node: HostNode;
  /** The label selectors of each account that has any, with cluster-wide names. */
  readonly #byAccount = new Map<string, readonly string[]>();
  #selectors: readonly string[] = [];
  #stops: Unlisten[] = [];
  /**
   * The devices that had an event since the current read began. The read must not overwrite them. Undefined while no
   * read runs.
   */
  #changedDuringRead: Set<string> | undefined;

  constructor(node: HostNode) {
    const { access } = node.parts;
    this.#node = node;
    for (const account of access.accounts) this.#onAccount(account);
    const unlisten = access.listen((account) => this.#onAccount(account));
    node.parts.onStop('labels of rights', async () => {
      unlisten();
      this.#follow([]);
    });
  }

  #onAccount(account: string): void {
    // `devices` selects the devices that the account may use, and `speak` those that it may send messages for.
    const { devices, speak = [] } = this.#node.parts.access.rightsOf(account);
    const { tenant } = readLoginName(account);
    const accountSelectors = [...devices, ...speak]
      .filter(isLabelSelector)
      .map((selector) => toClusterName(tenant, selector));
    if (accountSelectors.length > 0) this.#byAccount.set(account, accountSelectors);
    else if (!this.#byAccount.delete(account)) return;
    const selectors = [...new Set([...this.#byAccount.values()].flat())].toSorted();
    if (selectors.join('\n') !== this.#selectors.join('\n')) this.#follow(selectors);
  }

  /** Restarts the subscription and the periodic read for new selectors. An empty list only stops them. */
  #follow(selectors: readonly string[]): void {
    const { parts } = this.#node;
    // This uses `clusterParts`, because a hub serves edges before the node has started.
    const { bus, rpc } = hostOf(this.#node).clusterParts;
    for (const stop of this.#stops.splice(0)) stop();
    this.#selectors = selectors;
    this.#changedDuringRead = undefined;
    this.hasReadLabels = selectors.length === 0;
    if (selectors.length === 0) return;
    const read = (): void => {
      this.#read().catch((error: unknown) => {
        parts.logger.info('the labels of devices were not read; a later round retries', { error });
      });
    };
    const events = bus.subscribe('/device-state/*/*', (event) => this.#onEvent(event), { onGap: read });
    const unlisten = rpc.listen(({ kind, instance }) => {
      if (kind === 'added' && instance.service.name === devicesContract.name) read();
    });
    this.#stops = [() => events.stop(), unlisten, every(parts.clock, readPeriodMs, read)];
    read();
  }

  #onEvent(event: BusEvent): void {
    const device = findStateName(event);
    if (device === undefined) return;
    const labelEntries = Object.entries(readField(event.value, 'labels') ?? {});
    const labels: Labels = Object.fromEntries(labelEntries.map(([name, text]) => [name, String(text)]));
    const labelCache = this.#node.parts.access.labels;
    if (this.#selectors.some((selector) => selects(selector, device, labels))) labelCache.set(device, labels);
    else labelCache.delete(device);
    this.#changedDuringRead?.add(device);
  }

  async #read(): Promise<void> {
    const changed = new Set<string>();
    this.#changedDuringRead = changed;
    try {
      await this.#readExcept(changed);
    } finally {
      if (this.#changedDuringRead === changed) this.#changedDuringRead = undefined;
    }
  }

  async #readExcept(changed: ReadonlySet<string>): Promise<void> {
    const { parts } = this.#node;
    const { rpc } = hostOf(this.#node).clusterParts;
    if (rpc.instances(devicesContract).length === 0) return;
    const client = rpc.client(devicesContract);
    const found = new Map<string, Labels>();
    for await (const { devices } of eachPage((after) => client.list({ scope: this.#selectors, after, limit: 1000 }))) {
      // A newer read or a change of the selectors has superseded this read.
      if (this.#changedDuringRead !== changed) return;
      for (const { device, labels = {} } of devices) found.set(device, labels);
    }
    const labelCache = parts.access.labels;
    for (const device of labelCache.keys()) if (!found.has(device) && !changed.has(device)) labelCache.delete(device);
    for (const [device, labels] of found) if (!changed.has(device)) labelCache.set(device, labels);
    this.hasReadLabels = true;
  }
}

/** Interval of the full reread, which is needed because events can be lost when a node fails. */
const readPeriodMs = 60_000;
