import { timeToText } from '../../base/date-text.ts';
import { escapeControls } from '../../base/log-text.ts';
import { defineCommand, defineGroup } from '../../host/commands/command.ts';
import { nodesOf } from '../../host/operations/call-nodes.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { type EdgeInfo, edgesService, listEdgesWire } from './api/edge-info.ts';

const summary = 'list the edges with their state, last contact, backlog, release and devices';

/** The operations of a hub on its edges, for the command line and the HTTP API. */
export const operations = [
  defineGroup('edge', 'list the edges of this hub'),
  defineOperation({
    summary,
    right: ['view', 'cluster'],
    wire: listEdgesWire,
    http: 'GET /api/edges',
    handleHttp: (_input, { node, invoke }) =>
      nodesOf(node.rpc, edgesService).length > 0 ? invoke(listEdgesWire, {}) : [],
    commands: ['edge ls'],
  }),
  defineCommand({
    usage: 'edge ls',
    summary,
    run: async (work) => {
      const edges = (await work.nodesOf(edgesService)).length > 0 ? await work.call(listEdgesWire, {}) : [];
      for (const info of edges) work.print(info, edgeToLine(info));
      if (edges.length === 0) work.hint(edgesService.absent.text);
    },
  }),
];

export function edgeToLine({ edge, state, node, lastSeenMs, backlog, release, devices }: EdgeInfo): string {
  const asOf = state === 'connected' ? '' : ' at last contact';
  const parts = [
    edge,
    state,
    state === 'connected' ? `at ${node}` : `last seen ${timeToText(lastSeenMs)}`,
    `devices: ${devices}`,
    backlog !== undefined && `backlog${asOf}: ${backlog}`,
    release !== undefined && `release ${escapeControls(release)}`,
  ];
  return parts.filter(Boolean).join('  ');
}
