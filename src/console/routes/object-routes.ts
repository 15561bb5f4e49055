import { askEach, askService } from '../console-node.js';
import { jsonAnswer } from '../error-answer.js';
import type { Route } from '../route.js';
import { callOptions, optional, required } from '../route-input.js';
import { forward, type RouteParts } from './route-parts.js';

const key = required('name', 'the key of the object');

/** The addresses of keyed objects. */
export function objectRoutes({ node }: RouteParts): readonly Route[] {
  return [
    {
      method: 'GET',
      area: 'objects',
      path: '/api/objects',
      summary: 'The types of keyed objects on each node',
      run: async ({ request }) =>
        jsonAnswer(await askEach(node, 'scalebus.objects/types', undefined, callOptions(request))),
    },
    {
      method: 'GET',
      area: 'objects',
      path: '/api/objects/{type}',
      summary: 'Who owns one object, and what is stored',
      query: { key },
      run: async ({ request, input }) => {
        const ask = (at?: string): Promise<{ readonly owner?: string }> =>
          askService(node, 'scalebus.objects/info', input.all, callOptions(request, at));
        // Only the owner knows what is stored.
        return jsonAnswer(await ask((await ask()).owner));
      },
    },
    {
      method: 'POST',
      area: 'objects',
      path: '/api/objects/{type}/{method}',
      summary: 'Calls a method of an object',
      body: { key, input: optional('value', 'the input of the method') },
      run: forward(node, 'scalebus.objects/call'),
    },
  ];
}
