import { type Labels, selects } from '../../../cluster/access/scope.ts';
import type { BusEvent, BusSubscription } from '../../../cluster/bus/api.ts';
import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import { readField } from '../../../base/errors.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { eachPageOfDevices, findStateName } from '../../devices/api/device-attributes.ts';

/** Maximum number of selectors per directory query. The directory compares each record with each selector. */
const selectorsPerList = 16;

/**
 * Caches which devices have the labels that mutes refer to. A mute can silence the alarms of all devices with a label,
 * such as `site=north`, and raising an alarm cannot wait for the device directory. The cache is loaded by a scan and
 * updated by device state events. It is idle while no mute has a label.
 */
export class MutedLabels {
  readonly #node: HostNode;
  readonly #onLabelLost: () => void;
  /** By device, the tracked labels that it has. */
  #devices = new Map<string, readonly string[]>();
  /** The tracked labels. */
  #labels: readonly string[] = [];
  /** Tracked labels for which no scan has completed yet. */
  #unloadedLabels: readonly string[] = [];
  /** The tracked labels, by tenant. */
  #byTenant = new Map<string | undefined, readonly string[]>();
  #stateSubscription: BusSubscription | undefined;
  /** Defined only during a scan: the devices that had an event since it began. The scan must not overwrite them. */
  #updatedDuringScan: Set<string> | undefined;
  #currentScan: Promise<void> = Promise.resolve();
  /** True if the cache may be wrong, so `repair` must scan again. */
  #mayBeStale = false;

  /** `onLoss` is called when a device may have lost a tracked label. */
  constructor(node: HostNode, onLoss: () => void) {
    this.#node = node;
    this.#onLabelLost = onLoss;
  }

  /**
   * Returns `undefined` if the label is not loaded yet, for example after a cluster start in which the rules run before
   * the directory responds.
   */
  has(device: string, label: string): boolean | undefined {
    if (this.#devices.get(device)?.includes(label) === true) return true;
    return this.#unloadedLabels.includes(label) ? undefined : false;
  }

  /** Sets the labels to track. Resolves when they are loaded, or when loading has failed; `repair` then retries. */
  follow(labels: readonly string[]): Promise<void> {
    const hasNew = labels.some((label) => !this.#labels.includes(label));
    this.#unloadedLabels = labels.filter(
      (label) => this.#unloadedLabels.includes(label) || !this.#labels.includes(label),
    );
    this.#labels = labels;
    this.#byTenant = new Map();
    for (const label of labels) {
      this.#byTenant.set(findTenant(label), [...(this.#byTenant.get(findTenant(label)) ?? []), label]);
    }
    if (labels.length === 0) {
      this.#stateSubscription?.stop();
      [this.#stateSubscription, this.#updatedDuringScan, this.#devices] = [undefined, undefined, new Map()];
    } else if (hasNew) this.#currentScan = this.#scan();
    return this.#currentScan;
  }

  /** Marks the cache as possibly stale, because events may have been lost. */
  markStale(): void {
    this.#mayBeStale = true;
  }

  /** Reloads the labels if the cache may be stale and no scan is running. */
  repair(): void {
    if (this.#mayBeStale && this.#labels.length > 0 && this.#updatedDuringScan === undefined) {
      this.#currentScan = this.#scan();
    }
  }

  async #scan(): Promise<void> {
    const { bus, parts } = this.#node;
    const updatedDevices = new Set<string>();
    const markStale = (): void => this.markStale();
    const options = { id: 'labels of mutes', onGap: markStale, onDropped: markStale };
    [this.#updatedDuringScan, this.#mayBeStale] = [updatedDevices, false];
    try {
      this.#stateSubscription ??= bus.subscribe('/device-state/*/*', (event) => this.#onEvent(event), options);
      await this.#stateSubscription.ready({ scope: 'cluster' }).catch(markStale);
      await outsideCalls(() => this.#scanDirectory(updatedDevices));
    } catch (error) {
      this.markStale();
      parts.logger.info('the labels of mutes were not read; a later round retries', { error });
    }
    if (this.#updatedDuringScan === updatedDevices) this.#updatedDuringScan = undefined;
  }

  async #scanDirectory(updatedDevices: ReadonlySet<string>): Promise<void> {
    const labels = this.#labels;
    const unlistedDevices = new Set(this.#devices.keys());
    for (let at = 0; at < labels.length; at += selectorsPerList) {
      for await (const page of eachPageOfDevices(this.#node, labels.slice(at, at + selectorsPerList), 1000)) {
        // A later scan has replaced this one, or tracking has stopped.
        if (this.#updatedDuringScan !== updatedDevices) return;
        for (const { device, labels: deviceLabels = {} } of page) {
          unlistedDevices.delete(device);
          if (!updatedDevices.has(device)) this.#set(device, deviceLabels);
        }
      }
    }
    for (const device of unlistedDevices) if (!updatedDevices.has(device)) this.#set(device, {});
    if (this.#updatedDuringScan !== updatedDevices || this.#unloadedLabels.length === 0) return;
    // Labels that were unknown until now may turn out to be absent, which counts as a loss.
    this.#unloadedLabels = [];
    this.#onLabelLost();
  }

  #onEvent(event: BusEvent): void {
    const device = findStateName(event);
    if (device === undefined) return;
    const labelEntries = Object.entries(readField(event.value, 'labels') ?? {});
    this.#set(device, Object.fromEntries(labelEntries.map(([name, text]) => [name, String(text)])));
    this.#updatedDuringScan?.add(device);
  }

  #set(device: string, labels: Labels): void {
    const trackedLabels =
      this.#byTenant.get(findTenant(device))?.filter((label) => selects(label, device, labels)) ?? [];
    const hasLost = this.#devices.get(device)?.some((label) => !trackedLabels.includes(label)) === true;
    if (trackedLabels.length > 0) this.#devices.set(device, trackedLabels);
    else this.#devices.delete(device);
    if (hasLost) this.#onLabelLost();
  }
}
