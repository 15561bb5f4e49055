/** The tag of a service whose node can delete the history of a device. */
export const historyTag = 'removes-history';
