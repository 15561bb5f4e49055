import { Listeners, type Unlisten } from '../../base/listeners.ts';
import type { Labels } from './scope.ts';

/**
 * The device labels that permissions depend on, keyed by `product/id`. An account can be restricted to devices with a
 * label, such as `site=north`, and its permission checks read the labels here. The devices feature keeps the table up
 * to date. A change of labels revokes no login, so code that caches an access decision MUST call `listen`.
 */
export class DeviceLabels {
  readonly #byDevice = new Map<string, Labels>();
  readonly #listeners = new Listeners<string>();

  get(device: string): Labels | undefined {
    return this.#byDevice.get(device);
  }

  keys(): Iterable<string> {
    return this.#byDevice.keys();
  }

  /** Notifies listeners only if the labels differ, because every new state of a device repeats them. */
  set(device: string, labels: Labels): void {
    const before = this.#byDevice.get(device);
    if (before !== undefined && isSame(before, labels)) return;
    this.#byDevice.set(device, labels);
    this.#listeners.tell(device);
  }

  delete(device: string): void {
    if (this.#byDevice.delete(device)) this.#listeners.tell(device);
  }

  /** Reports each device whose labels have changed. */
  listen(listener: (device: string) => void): Unlisten {
    return this.#listeners.add(listener);
  }
}

function isSame(left: Labels, right: Labels): boolean {
  const names = Object.keys(left);
  return names.length === Object.keys(right).length && names.every((name) => left[name] === right[name]);
}
