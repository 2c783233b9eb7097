import type { FrameStream, Network, PeerChannel } from '../../src/env/network.ts';

/** The frame bytes sent on each channel, excluding transport overhead. */
export interface BytesSent extends Record<PeerChannel, number> {
  gossipFrameMax: number;
}

/** Wraps `network` to count outgoing bytes in `sent`. */
export function meteredNetwork(network: Network, sent: BytesSent): Network {
  const metered = (channel: PeerChannel, stream: FrameStream): FrameStream => {
    const send = stream.send.bind(stream);
    stream.send = (frame) => {
      sent[channel] += frame.byteLength;
      if (channel === 'gossip') sent.gossipFrameMax = Math.max(sent.gossipFrameMax, frame.byteLength);
      return send(frame);
    };
    return stream;
  };
  return {
    listen: (address, accept) =>
      network.listen(address, (channel, stream) => accept(channel, metered(channel, stream))),
    dial: (address, channel) => metered(channel, network.dial(address, channel)),
  };
}
