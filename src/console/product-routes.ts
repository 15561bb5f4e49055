import { jsonAnswer } from './error-answer.js';
import type { Route } from './route.js';
import { optional, required } from './route-input.js';

/** The addresses of `scalebus product show` and `protocol show`. They ask no service, so they stand here, where modules may be imported. */
export const productRoutes: readonly Route[] = [
  {
    method: 'GET',
    area: 'devices',
    path: '/api/profiles',
    summary: 'The included profiles as YAML, by name',
    run: async () =>
      jsonAnswer(Object.fromEntries((await import('../features/devices/profiles/ready-profiles.js')).readyProfiles)),
  },
  {
    method: 'POST',
    area: 'resources',
    isTrial: true,
    path: '/api/products/check',
    summary: 'Checks models of scalebus, JetLinks, Aliyun or DTDL, and returns them in the form of scalebus',
    body: { text: required('text', 'YAML or JSON'), name: optional('name', 'the name of a product that has none') },
    run: async ({ input }) => {
      const { readProductFiles } = await import('../features/devices/products/product-files.js');
      // A source with a text is never read from the disk.
      return jsonAnswer(await readProductFiles([{ file: input.text('name') || 'product', text: input.text('text') }]));
    },
  },
];
