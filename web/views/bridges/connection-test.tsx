import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { ConnectionTest as Result } from '../../../src/host/resource-kind.ts';
import { post } from '../../data/api.ts';
import { Notice } from '../../ui/basics.tsx';
import { useWork } from '../../ui/forms.tsx';

function resultToText({ server, node, isReached, note, tookMs }: Result): string {
  const outcome = isReached
    ? `${server} responds to node ${node} in ${tookMs} ms`
    : `${server} has failed from node ${node}`;
  return note === undefined ? `${outcome}.` : `${outcome}: ${note}`;
}

/**
 * The button in the resource editor with which a user tests a bridge before applying it. A bridge carries events to an
 * external system, and `text` is its YAML document. A node connects to each server that the document names. The results
 * are hidden once the document changes.
 */
export function ConnectionTest({ text }: { text: string }): VNode {
  const [tested, setTested] = useState<{ readonly text: string; readonly results?: readonly Result[] }>();
  const { isBusy, error, start } = useWork();
  const test = async (): Promise<void> => {
    setTested({ text });
    setTested({ text, results: await post('resources/test', { text }) });
  };
  const isCurrent = tested?.text === text;
  return (
    <footer class="stack">
      <div class="row">
        <button aria-disabled={isBusy} onClick={() => start(test)}>
          Test the connection
        </button>
        <span class="muted" role="status">
          {isBusy ? 'Connecting…' : 'A node connects and logs in. It sends no event, and applies nothing.'}
        </span>
      </div>
      {isCurrent && <Notice text={error} />}
      {isCurrent &&
        tested.results?.map((result, index) => (
          <Notice key={index} tone={result.isReached ? 'good' : 'bad'} text={resultToText(result)} />
        ))}
    </footer>
  );
}
