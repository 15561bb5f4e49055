import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { ResourceChange } from '../../src/state/resources/api.ts';
import { describeLosses } from '../../src/state/resources/api/describe-losses.ts';
import { messageOf } from '../data/api.ts';
import { Notice } from './basics.tsx';

/**
 * Describes the stored data that these changes of resources (configuration documents) would delete. Returns an empty
 * string if there is none.
 */
export function changesToLossText(changes: readonly ResourceChange[]): string {
  return changes.flatMap((one) => describeLosses(one).map((text) => `${one.id}: This ${text}.`)).join('\n');
}

/**
 * Warns in a confirmation dialog about the stored data that a change of resources would delete. `dryRun` requests the
 * changes from the cluster without applying them.
 */
export function DataLosses({ dryRun }: { dryRun: () => Promise<{ changes: readonly ResourceChange[] }> }): VNode {
  const [text, setText] = useState('');
  useEffect(() => {
    dryRun().then(
      ({ changes }) => setText(changesToLossText(changes)),
      (error: unknown) => setText(`It is not known whether this deletes stored data: ${messageOf(error)}`),
    );
  }, []);
  return <Notice tone="warn" text={text} />;
}
