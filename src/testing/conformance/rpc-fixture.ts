import assert from 'node:assert/strict';
import type { RpcManager } from '../../cluster/rpc/rpc-manager.js';
import { ClusterError, type ErrorCode } from '../../base/errors.js';
import type { Waiter } from './suite.js';

/** Two nodes with a link between them, created for each test. */
export interface RpcFixture extends Waiter {
  readonly one: RpcManager;
  readonly two: RpcManager;
  readonly oneName: string;
  readonly twoName: string;
  /** Ends the link between the two. It comes back by itself. */
  drop(): void;
  /** Open streams on both sides. */
  streamCount(): number;
  stop(): Promise<void>;
}

/** Collects all items. */
export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

/** The error of a call that fails. */
export async function rejected(promise: Promise<unknown>): Promise<ClusterError> {
  try {
    await promise;
  } catch (error) {
    if (error instanceof ClusterError) return error;
    throw error;
  }
  throw new assert.AssertionError({ message: 'it resolved' });
}

/** Checks that a call fails with a code. */
export async function expectCode(promise: Promise<unknown>, code: ErrorCode): Promise<void> {
  assert.equal((await rejected(promise)).code, code);
}
