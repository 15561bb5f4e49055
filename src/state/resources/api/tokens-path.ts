/** All API tokens are registry keys directly below this path. */
export const tokensPath = '/scalebus/tokens';
