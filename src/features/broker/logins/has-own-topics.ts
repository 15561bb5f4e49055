/** Whether the topics below `product/id/` belong to that device alone. Those of `boiler/b1/command` would be topics of `boiler/b1`. */
export function hasOwnTopics(device: string): boolean {
  return /^[^/+#$]+\/[^/+#]+$/.test(device);
}
