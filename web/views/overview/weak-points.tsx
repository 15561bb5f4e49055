import type { VNode } from 'preact';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { WeakPoint } from '../../../src/host/node-health.ts';
import { address } from '../../data/addresses.ts';
import { useApi } from '../../data/api.ts';
import { canReadStatus } from '../../data/session.ts';
import { Card, Code, Text } from '../../ui/basics.tsx';

const subjectsMax = 3;

/**
 * The card of the Overview page that lists the single points of failure which the nodes report: things that one failure
 * can lose, such as a stream without a replica. They follow from the configuration and not from an error, so they are
 * shown apart from the cluster's current problems.
 */
export function WeakPoints({ session }: { session: SessionInfo }): VNode | null {
  const nodeStatuses = useApi(
    canReadStatus(session) ? address('resources/status', { revision: 0 }) : undefined,
    30_000,
  );
  const reported = (nodeStatuses.data ?? []).flatMap(({ weakPoints = [] }) => weakPoints);
  // Group by reason: several nodes report the same single point of failure, and many streams share one reason.
  const groupsByReason = new Map(reported.map((one) => [keyOf(one), { ...one, subjects: new Set<string>() }]));
  for (const one of reported) groupsByReason.get(keyOf(one))?.subjects.add(one.subject);
  if (groupsByReason.size === 0) return null;
  return (
    <Card title="What one failure can lose" note="This follows from the setup. It is not a fault.">
      <ul class="weak-points" aria-label="What one failure can lose">
        {Array.from(groupsByReason, ([key, { subjects, message, remedy }]) => (
          <li key={key}>
            <b>
              <Text of={[...subjects].slice(0, subjectsMax).join(', ')} />
              {subjects.size > subjectsMax && ` and ${subjects.size - subjectsMax} more`}
            </b>
            <p>
              <Text of={message} />
            </p>
            <p class="muted">
              Remedy: {remedy.split('`').map((part, index) => (index % 2 === 1 ? <Code of={part} /> : part))}
            </p>
          </li>
        ))}
      </ul>
    </Card>
  );
}

function keyOf({ message, remedy }: WeakPoint): string {
  return `${message}\n${remedy}`;
}
