import type { ExtensionPoint } from '../../../host/feature.ts';
import type { ReadDeviceHistory } from '../api.ts';

/** Operations that the `history` feature provides to the devices feature. */
export interface RecordedHistory {
  /** Resolves with `undefined` if no history records the product. */
  findReader(product: string): Promise<ReadDeviceHistory | undefined>;
  /** Removes the history of a device. Rejects with `not-found` if there is no history. */
  remove(device: string): Promise<void>;
}

export const recordedHistory: ExtensionPoint<RecordedHistory> = { name: 'recorded history of devices' };
