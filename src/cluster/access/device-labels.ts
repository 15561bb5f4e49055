import { Listeners, type Unlisten } from '../../base/listeners.js';
import type { Labels } from './scope.js';

/** The labels that rights depend on, by `product/id`. They change without a revocation, so code that keeps a decision MUST listen. */
export class DeviceLabels {
  readonly #byDevice = new Map<string, Labels>();
  readonly #listeners = new Listeners<string>();

  get(device: string): Labels | undefined {
    return this.#byDevice.get(device);
  }

  keys(): Iterable<string> {
    return this.#byDevice.keys();
  }

  /** The same labels again are no change: they come with every new state of a device. */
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
