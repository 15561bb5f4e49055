/** The functions for blocks of hours, without their pauses. */
import { finishNow } from '../../../../src/base/time/slices.ts';
import type { Column } from '../../../../src/features/history/blocks/columns.ts';
import * as sliced from '../../../../src/features/history/blocks/hour-block.ts';

export const encodeHours = (columns: readonly Column[]): Uint8Array => finishNow(sliced.encodeHours(columns));
export const mergeHours = (blocks: readonly Uint8Array[]): Uint8Array => finishNow(sliced.mergeHours(blocks));
export const shortenHours = (block: Uint8Array): Uint8Array => finishNow(sliced.shortenHours(block));
export const decodeHours = (block: Uint8Array, paths?: readonly string[]): sliced.HourColumn[] => [
  ...sliced.decodeHours(block, paths),
];
