import type { Route } from '../route.js';
import { limitField, optional, required } from '../route-input.js';
import { forward, type RouteParts } from './route-parts.js';

const view = { method: 'GET', area: 'bridges' } as const;
const one = { name: required('name', 'the bridge') };
const change = { method: 'POST', area: 'bridges', body: one } as const;

/** The addresses of bridges. */
export function bridgeRoutes({ node }: RouteParts): readonly Route[] {
  const ask = (method: string): Route['run'] =>
    forward(node, `scalebus.bridges/${method}`, ({ input }) => input.text('name'));
  return [
    {
      ...view,
      path: '/api/bridges',
      summary: 'The bridges with their counters and servers',
      query: { after: optional('name', 'the last name of the page before'), limit: limitField },
      run: forward(node, 'scalebus.bridges/list'),
    },
    { ...view, path: '/api/bridges/info', summary: 'One bridge', query: one, run: ask('info') },
    { ...change, path: '/api/bridges/pause', summary: 'Lets events wait in the queue', run: ask('pause') },
    { ...change, path: '/api/bridges/resume', summary: 'Ends a pause', run: ask('resume') },
    { ...change, path: '/api/bridges/replay', summary: 'Sends the dead letters again', run: ask('replay') },
  ];
}
