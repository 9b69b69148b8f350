package io.github.walpost.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatExceptionOfType;

import com.fasterxml.jackson.annotation.JsonProperty;
import java.io.IOException;
import java.lang.reflect.Type;
import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.assertj.core.api.InstanceOfAssertFactories;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import tools.jackson.core.JacksonException;
import tools.jackson.core.type.TypeReference;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;

/** Decodes the values that a real Debezium has written with each converter. They are in test/compat/testdata. */
class PayloadIT {
    private static final JsonMapper JSON = JsonMapper.shared();

    record Sample(Integer z, Integer aa, Integer b) {}

    record Person(String fullName, BigDecimal rating, int age) {}

    record Envelope(@JsonProperty("payload") String content, String eventType) {}

    /** Returns the first value of a recording that has the text. */
    private static String recorded(String recording, String text) throws IOException {
        return Files.readAllLines(Path.of(TestService.variable("DEBEZIUM_RECORDINGS"), recording + ".txt")).stream()
                .dropWhile(line -> !line.equals("-- records.jsonl --")).skip(1).takeWhile(line -> !line.startsWith("-- "))
                .map(line -> JSON.readTree(line).path("value")).filter(JsonNode::isString).map(JsonNode::asString)
                .filter(value -> value.contains(text)).findFirst().orElseThrow();
    }

    private static Object read(Type type, String value) {
        return new PayloadReader(JSON, type).read(value.getBytes(StandardCharsets.UTF_8));
    }

    @ParameterizedTest
    @ValueSource(strings = {"default-string", "default-json-plain", "default-json-schemas"})
    void aClassGetsThePayloadOfEachConverter(String recording) throws IOException {
        assertThat(read(Sample.class, recorded(recording, "aa"))).isEqualTo(new Sample(1, 2, 3));
        assertThat(read(new TypeReference<List<Object>>() {}.getType(), recorded(recording, "[[1"))).asInstanceOf(
                InstanceOfAssertFactories.LIST).hasSize(3);
    }

    @ParameterizedTest
    @ValueSource(strings = {"expand-json-plain", "expand-json-schemas"})
    void aClassGetsAnExpandedPayload(String recording) throws IOException {
        assertThat(read(Person.class, recorded(recording, "John Doe"))).isEqualTo(new Person("John Doe", new BigDecimal("4.9"), 42));
    }

    @Test
    void otherTypesGetTheValueAsItIs() throws IOException {
        String value = recorded("default-json-schemas", "aa");
        assertThat(read(byte[].class, value)).isEqualTo(value.getBytes(StandardCharsets.UTF_8));
        assertThat(read(String.class, value)).isEqualTo(value);
        assertThat(read(JsonNode.class, value)).isEqualTo(JSON.readTree(value));
        assertThat(read(Map.class, value)).isEqualTo(read(Object.class, value)).isEqualTo(JSON.readValue(value, Map.class));
        assertThat(read(String.class, "\"text\"")).isEqualTo("text");
        assertThat(read(Envelope.class, recorded("envelope-json-plain", "UserCreated"))).isEqualTo(new Envelope("{\"k\": 1, \"n\": 1.50}", "UserCreated"));
        assertThat(read(Envelope.class, "{\"schema\": 1, \"payload\": \"{}\"}")).isEqualTo(new Envelope("{}", null));
    }

    @Test
    void onlyAnExactEnvelopeIsRemoved() throws IOException {
        String precise = "0.12345678901234567890123450";
        assertThat(read(BigDecimal.class, "{\"payload\": " + precise + " , \"schema\": {}}")).isEqualTo(new BigDecimal(precise));
        assertThat(read(Sample.class, "{\"schema\": 1, \"payload\": {\"z\": 1}, \"z\": 2}")).isEqualTo(new Sample(2, null, null));
        assertThat(read(Sample.class, recorded("default-json-schemas", "\"payload\":null"))).isNull();
        String scalar = recorded("default-json-schemas", "text");
        assertThatExceptionOfType(JacksonException.class).isThrownBy(() -> read(Sample.class, scalar));
    }
}
