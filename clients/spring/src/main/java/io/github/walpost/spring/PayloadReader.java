package io.github.walpost.spring;

import java.lang.reflect.Type;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import org.jspecify.annotations.Nullable;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.ObjectReader;
import tools.jackson.databind.introspect.ClassIntrospector;
import tools.jackson.databind.json.JsonMapper;

/** Decodes a record's value for a listener's parameter. For a class, it first removes what Kafka Connect's JSON converter adds. */
final class PayloadReader {
    private final Type type;
    private final ObjectReader reader;
    private final boolean unwraps;

    PayloadReader(JsonMapper json, Type type) {
        JavaType target = json.constructType(type);
        this.type = type;
        this.reader = json.readerFor(target);
        this.unwraps = !(target.isJavaLangObject() || target.isMapLikeType() || target.isTypeOrSubTypeOf(JsonNode.class) || hasPayloadProperty(json, target));
    }

    private static boolean hasPayloadProperty(JsonMapper json, JavaType type) {
        ClassIntrospector classes = json.deserializationConfig().classIntrospectorInstance().forOperation(json.deserializationConfig());
        return classes.introspectForDeserialization(type, classes.introspectClassAnnotations(type)).findProperties().stream()
                .anyMatch(property -> property.getName().equals("payload"));
    }

    @Nullable Object read(byte @Nullable [] value) {
        if (value == null || type == byte[].class) {
            return value;
        }
        if (type == String.class) {
            String text = new String(value, StandardCharsets.UTF_8);
            return text.startsWith("\"") || text.equals("null") ? reader.readValue(value) : text;
        }
        return reader.readValue(unwraps ? unwrapString(unwrapEnvelope(value)) : value);
    }

    /** Returns the payload of an object with exactly the fields schema and payload. It cuts out the bytes, because a tree would round decimals. */
    private byte[] unwrapEnvelope(byte[] value) {
        byte[] payload = null;
        boolean hasSchema = false;
        try (JsonParser parser = reader.createParser(value)) {
            if (parser.nextToken() != JsonToken.START_OBJECT) {
                return value;
            }
            for (String name = parser.nextName(); name != null; name = parser.nextName()) {
                if (!name.equals("schema") && !name.equals("payload")) {
                    return value;
                }
                parser.nextToken();
                int start = (int) parser.currentTokenLocation().getByteOffset();
                parser.skipChildren().finishToken();
                if (name.equals("schema")) {
                    hasSchema = true;
                } else {
                    payload = Arrays.copyOfRange(value, start, (int) parser.currentLocation().getByteOffset());
                }
            }
        }
        return hasSchema && payload != null ? payload : value;
    }

    /** Returns the content of a string that holds a JSON object or array. */
    private byte[] unwrapString(byte[] value) {
        try (JsonParser parser = reader.createParser(value)) {
            String text = parser.nextToken() == JsonToken.VALUE_STRING ? parser.getString().stripLeading() : "";
            return text.startsWith("{") || text.startsWith("[") ? text.getBytes(StandardCharsets.UTF_8) : value;
        }
    }
}
