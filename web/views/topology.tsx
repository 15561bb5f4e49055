import type { VNode } from 'preact';
import type { SampledNode } from '../../src/console/cluster-sample.ts';
import type { LaneSummary } from '../../src/node/summary/api.ts';
import { slowLinkBytes, type Cluster, type ViewProps } from '../data/cluster.ts';
import { bytesToText, rateToText } from '../data/format.ts';
import { Badge, Card, Losses, Show } from '../ui/basics.tsx';
import { Table } from '../ui/table.tsx';

/**
 * One direction of the connection (link) between two nodes: the events that the node `from` sends to the node `node`.
 */
interface Lane extends LaneSummary {
  readonly from: string;
  readonly state: keyof typeof tones;
  readonly perSecond: number | undefined;
  readonly bufferedBytes: number | undefined;
}

type Position = readonly [x: number, y: number];

const tones = { down: 'bad', slow: 'warn', suspect: 'warn', up: 'info' };
/** Largest number of nodes for which the map is drawn. */
const drawnNodesMax = 16;

/**
 * The Topology page of the console, which shows where events between nodes are delayed or lost. Each pair of nodes has
 * one connection, called a link. The map has an arrow and the table a row for each direction of it, called a lane.
 */
export function Topology({ cluster }: ViewProps): VNode {
  return (
    <Show of={cluster}>
      {(data) => {
        const lanes = readLanes(data);
        return (
          <>
            {data.nodes.length <= drawnNodesMax && (
              <Card
                title="Map"
                note="A thicker line carries more events. An amber line holds events back, and a dashed one is down."
              >
                <Drawing
                  nodes={[...data.nodes, ...data.gone.filter(({ status }) => status === 'failed').slice(0, 4)]}
                  lanes={lanes}
                />
              </Card>
            )}
            <Card
              title="Links"
              note="Up to 200, those with trouble first. A sender holds events until the receiver confirms them."
            >
              <Table
                name="Links"
                rows={lanes.slice(0, 200)}
                empty="This node is alone. Start another one with --seed and the address of this node."
                columns={[
                  ['From', ({ from }) => from],
                  ['To', ({ node }) => node],
                  ['State', ({ state }) => <Badge of={state} />],
                  ['Events', ({ perSecond }) => rateToText(perSecond), 'right'],
                  ['Unconfirmed', ({ inFlight }) => inFlight, 'right'],
                  ['Held', ({ heldBytes }) => bytesToText(heldBytes), 'right'],
                  ['Send buffer', ({ bufferedBytes }) => bytesToText(bufferedBytes), 'right'],
                  ['Sent again', ({ resent }) => resent, 'right'],
                  ['Dropped', ({ dropped }) => <Losses of={dropped} />, 'right'],
                ]}
              />
            </Card>
          </>
        );
      }}
    </Show>
  );
}

/**
 * Lists the lanes of all nodes. Sorting by the name of the state puts `up` last, and so the lanes with problems first.
 */
function readLanes({ nodes, rate }: Cluster): readonly Lane[] {
  const toLane = (from: SampledNode, lane: LaneSummary): Lane => ({
    ...lane,
    from: from.name,
    state: stateOf(lane),
    perSecond: rate(from, ({ lanes }) => lanes.find(({ node }) => node === lane.node)?.sent),
    bufferedBytes: from.stats?.links.find(({ peer }) => peer === lane.node)?.bufferedBytes,
  });
  return nodes
    .flatMap((from) => from.stats?.lanes.map((lane) => toLane(from, lane)) ?? [])
    .toSorted(
      (left, right) =>
        left.state.localeCompare(right.state) ||
        left.from.localeCompare(right.from) ||
        left.node.localeCompare(right.node),
    );
}

/**
 * A lane is `down` without a connection, `suspect` if the receiving node is suspected of having failed, and `slow` if
 * the sender buffers too many unacknowledged events for it.
 */
function stateOf({ linked, suspect, heldBytes }: LaneSummary): Lane['state'] {
  if (!linked) return 'down';
  if (suspect) return 'suspect';
  return heldBytes > slowLinkBytes ? 'slow' : 'up';
}

function Drawing({ nodes, lanes }: { nodes: readonly SampledNode[]; lanes: readonly Lane[] }): VNode {
  const names = nodes.map(({ name }) => name).toSorted();
  const radius = names.length === 1 ? 0 : Math.max(170, names.length * 19);
  // Places the nodes on a wide ellipse, starting at the top. Two nodes are placed side by side instead.
  const positionOf = (name: string): Position => {
    const angle = 2 * Math.PI * (names.indexOf(name) / names.length - (names.length === 2 ? 0.25 : 0));
    return [1.8 * radius * Math.sin(angle), -radius * Math.cos(angle)];
  };
  const heights = names.map((name) => positionOf(name)[1]);
  const [top, width] = [Math.min(...heights) - 70, Math.max(Math.min(1000, innerWidth), 4.4 * radius)];
  return (
    <svg
      class="map"
      viewBox={`${-width / 2} ${top} ${width} ${Math.max(...heights) + 70 - top}`}
      role="img"
      aria-label="Nodes and links. The table below has the same data."
    >
      {lanes
        .filter(({ node }) => names.includes(node))
        .map((lane) => (
          <Arrow
            key={`${lane.from} ${lane.node}`}
            lane={lane}
            from={positionOf(lane.from)}
            to={positionOf(lane.node)}
            hasText={names.length <= 5}
          />
        ))}
      {nodes.map(({ name, status, error, stats }) => (
        <g
          key={name}
          class={status === 'alive' && error === undefined ? 'good' : 'bad'}
          transform={`translate(${positionOf(name).join(' ')})`}
        >
          <title>{name}</title>
          <rect x="-76" y="-27" width="152" height="54" rx="11" />
          <circle cx="-62" cy="-7" r="4" />
          <text class="name" y="-3">
            {name.length > 14 ? `…${name.slice(-13)}` : name}
          </text>
          <text y="15">
            {error === undefined ? status : 'no answer'}
            {stats && ` · ${rateToText(stats.totals.publishedPerSecond)}`}
          </text>
        </g>
      ))}
    </svg>
  );
}

/** Draws one direction of a link. The arrow curves to its right, so that the two directions do not overlap. */
function Arrow({
  lane,
  from: [x1, y1],
  to: [x2, y2],
  hasText,
}: {
  lane: Lane;
  from: Position;
  to: Position;
  hasText: boolean;
}): VNode {
  const { state, perSecond = 0 } = lane;
  const angle = Math.atan2(y2 - y1, x2 - x1);
  const offsetFromMidpoint = (distance: number): string =>
    `${(x1 + x2) / 2 - distance * Math.sin(angle)} ${(y1 + y2) / 2 + distance * Math.cos(angle)}`;
  const isIdle = state === 'up' && perSecond === 0;
  return (
    <g class={isIdle ? '' : tones[state]}>
      <path
        class="link"
        d={`M${x1} ${y1}Q${offsetFromMidpoint(30)} ${x2} ${y2}`}
        stroke-width={isIdle ? 0.6 : 1.2 + Math.log10(1 + perSecond)}
      />
      {!isIdle && (
        <path
          class="arrow"
          d="M7 0l-13 6v-12z"
          transform={`translate(${offsetFromMidpoint(15)}) rotate(${(angle * 180) / Math.PI})`}
        />
      )}
      {hasText && !isIdle && (
        <text class="rate" dy="4" transform={`translate(${offsetFromMidpoint(38)})`}>
          {state === 'up' ? rateToText(perSecond) : state}
        </text>
      )}
    </g>
  );
}
