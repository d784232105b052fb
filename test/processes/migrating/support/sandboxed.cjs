/** A sandboxed processor for BullMQ, whose process ends in the middle of one job. */
module.exports = async ({ data }) => (data === 'exit' ? process.exit(1) : 'sent');
