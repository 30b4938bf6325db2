"""Appends to a key of a kv shard through one host, and prints the value. Arguments: address, shard id, key, text."""
import struct
import sys

import grpc
import nodehost_pb2 as pb

APPEND, GET = 4, 1
address, shard_id, key, text = sys.argv[1], int(sys.argv[2]), sys.argv[3].encode(), sys.argv[4].encode()
channel = grpc.insecure_channel(address, options=[("grpc.enable_http_proxy", 0)])


def call(name, **fields):
    """Follows the host's advice on retries, which are safe within a session."""
    method = pb.DESCRIPTOR.services_by_name["NodeHost"].methods_by_name[name]
    request = getattr(pb, method.input_type.name)(shard_id=shard_id, **fields)
    send = channel.unary_unary(f"/drumline.v1.NodeHost/{name}")
    while True:
        try:
            return getattr(pb, method.output_type.name).FromString(send(request.SerializeToString()))
        except grpc.RpcError as error:
            detail = dict(error.trailing_metadata()).get("drumline-error-bin", b"")
            if not pb.ErrorDetail.FromString(detail).retryable:
                raise


session = call("OpenSession")
command = struct.pack("<BH", APPEND, len(key)) + key + text
# The second proposal has the series of the first one, so it must not apply.
for _ in range(2):
    call("Propose", command=command, session=session)
print(call("Read", query=bytes([GET]) + key).data[1:].decode())
