import type { VNode } from 'preact';
import { address } from '../data/addresses.ts';
import { post, refresh, useApi } from '../data/api.ts';
import { linkTo } from '../data/routing.ts';
import { Badge, Card, Show } from '../ui/basics.tsx';
import { Action } from '../ui/forms.tsx';
import { Table } from '../ui/table.tsx';
import type { SessionInfo } from '../../src/console/access/session-handlers.ts';

/**
 * Shows the health checks of one node, with a button to drain it, which moves its work to the other nodes and stops it.
 */
export function NodeChecks({ node, session }: { node: string; session: SessionInfo }): VNode {
  const path = address('doctor', { node });
  const loaded = useApi(path, 0);
  const consoleWarning = node === session.node ? ' This console runs on it, and stops too.' : '';
  const drain = async (): Promise<void> => {
    await post('drain', { node });
    location.hash = linkTo('nodes');
  };
  const tools = (
    <>
      <button onClick={() => refresh(path)}>Check again</button>
      {session.manage.includes('cluster') && (
        <Action
          label="Drain"
          isDangerous
          question={`${node} waits up to 30 s for in-sync replicas, hands over its work, and stops. The console cannot start it again.${consoleWarning}`}
          run={drain}
        />
      )}
    </>
  );
  return (
    <>
      <a href={linkTo('nodes')}>← All nodes</a>
      <Card title={node} note="Does its machine suit a node?" tools={tools}>
        <Show of={loaded}>
          {(findings) => (
            <Table
              name="Checks"
              rows={findings}
              columns={[
                ['Result', ({ result }) => <Badge of={result} />],
                ['Check', ({ check }) => check],
                ['Found', ({ text }) => text, 'wide'],
                ['What to do', ({ advice }) => advice, 'wide'],
              ]}
            />
          )}
        </Show>
      </Card>
    </>
  );
}
