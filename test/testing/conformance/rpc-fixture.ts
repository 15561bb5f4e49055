import assert from 'node:assert/strict';
import type { RpcManager } from '../../../src/cluster/rpc/rpc-manager.ts';
import { ClusterError, type ErrorCode } from '../../../src/base/errors.ts';
import type { Waiter } from '../../../src/testing/conformance/suite.ts';

/** Two nodes with a link between them, created for each test. */
export interface RpcFixture extends Waiter {
  readonly one: RpcManager;
  readonly two: RpcManager;
  readonly oneName: string;
  readonly twoName: string;
  /** Drops the link between the two nodes. It must reconnect by itself. */
  drop(): void;
  /** Returns the number of open streams on both sides. */
  streamCount(): number;
  stop(): Promise<void>;
}

export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

/** Returns the `ClusterError` with which a promise rejects. Fails the test if it resolves. */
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
