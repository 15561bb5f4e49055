import type { MarkdownOptions } from 'vitepress';
import { headingToAnchor } from '../../test/docs/links.ts';

/** Makes VitePress read a page as GitHub does. It would take `<name>` for a component, `{{ }}` for a template and `{id}` for an attribute. */
export const markdown: MarkdownOptions = {
  html: false,
  linkify: false,
  attrs: { disable: true },
  anchor: { slugify: headingToAnchor },
  // The comments of the usual themes have too little contrast.
  theme: { light: 'github-light-default', dark: 'github-dark-default' },
  config(parser) {
    parser.disable('emoji');
    for (const name of ['text', 'code_inline']) {
      const render = parser.renderer.rules[name];
      if (render !== undefined) parser.renderer.rules[name] = (...all) => render(...all).replaceAll('{', '&#123;');
    }
  },
};
