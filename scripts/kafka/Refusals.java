import java.nio.ByteBuffer;
import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.errors.ClusterAuthorizationException;
import org.apache.kafka.common.errors.UnsupportedVersionException;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.protocol.types.*;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.requests.*;

/** For lines "KEY MIN MAX" of standard input: API, version, a request, and Kafka's refusal of that request. */
public class Refusals {
    public static void main(String[] args) throws Exception {
        Scanner in = new Scanner(System.in);
        while (in.hasNext()) {
            ApiKeys key = ApiKeys.forId(in.nextInt());
            int min = in.nextInt(), max = Math.min(in.nextInt(), key.latestVersion(true));
            for (short version = (short) min; version <= max; version++) {
                Struct sample = (Struct) sample(key.messageType.requestSchemas()[version], key.name);
                ByteBuffer body = ByteBuffer.allocate(sample.sizeOf());
                sample.writeTo(body);
                body.flip();
                String request = hex(body.duplicate());
                AbstractRequest parsed =
                    AbstractRequest.parseRequest(key, version, new ByteBufferAccessor(body)).request;
                ByteBuffer response;
                try {
                    ApiMessage refusal = refusal(parsed);
                    explain(refusal);
                    response = MessageUtil.toByteBufferAccessor(refusal, version).buffer();
                } catch (UnsupportedVersionException olderThanTheMessageField) {
                    response = MessageUtil.toByteBufferAccessor(refusal(parsed), version).buffer();
                }
                System.out.println(key.name + " " + version + " " + request + " " + hex(response));
            }
        }
    }

    static ApiMessage refusal(AbstractRequest request) {
        return request.getErrorResponse(0, new ClusterAuthorizationException("why")).data();
    }

    /** A value for a field; each array has one element. */
    static Object sample(Type type, String name) {
        if (type instanceof Schema) {
            Struct struct = new Struct((Schema) type);
            for (BoundField field : ((Schema) type).fields()) {
                Object value = sample(field.def.type, field.def.name);
                if (value != null) struct.set(field, value);
            }
            return struct;
        }
        if (type.isArray()) return new Object[] {sample(type.arrayElementType().get(), name)};
        boolean isPartition = name.contains("partition") || name.contains("index");
        boolean isAclCode = name.matches("operation|permission_type|resource_pattern_type|.*_type_filter");
        switch (type.toString()) {
            case "INT8": return (byte) (name.equals("resource_type") ? 2 : isAclCode ? 3 : 0);
            case "INT16": return (short) (name.equals("acks") ? 1 : 3);
            case "UINT16": return 9092;
            case "INT32": return isPartition ? 7 : name.equals("session_id") ? 5 : 1;
            case "INT64": return 9L;
            case "FLOAT64": return 1.0;
            case "BOOLEAN": return false;
            case "UUID": return new Uuid(1, 2);
            case "STRING": case "COMPACT_STRING": case "NULLABLE_STRING": case "COMPACT_NULLABLE_STRING":
                return name.substring(0, 1);
            case "BYTES": case "COMPACT_BYTES": return ByteBuffer.allocate(0);
            case "NULLABLE_RECORDS": case "COMPACT_NULLABLE_RECORDS": return MemoryRecords.EMPTY;
            default: return type.toString().startsWith("TAGGED") ? new TreeMap<Integer, Object>() : null;
        }
    }

    /** Kafka leaves the message out of some responses that have room for it. */
    static void explain(Object data) throws Exception {
        for (var method : data.getClass().getMethods()) {
            if (method.getName().equals("setErrorMessage")) method.invoke(data, "why");
            if (method.getParameterCount() == 0 && Collection.class.isAssignableFrom(method.getReturnType())
                && method.invoke(data) instanceof Collection<?> items) {
                for (Object item : items) if (item instanceof Message) explain(item);
            }
        }
    }

    static String hex(ByteBuffer bytes) {
        StringBuilder text = new StringBuilder();
        while (bytes.hasRemaining()) text.append(String.format("%02x", bytes.get()));
        return text.toString();
    }
}
