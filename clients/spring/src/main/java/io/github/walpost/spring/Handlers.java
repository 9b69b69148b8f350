package io.github.walpost.spring;

import io.github.walpost.spring.ConsumerSql.Row;
import java.lang.reflect.Method;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.annotation.BeanFactoryAnnotationUtils;
import org.springframework.beans.factory.config.BeanExpressionContext;
import org.springframework.beans.factory.config.ConfigurableBeanFactory;
import org.springframework.core.BridgeMethodResolver;
import org.springframework.core.GenericTypeResolver;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.scheduling.annotation.Async;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.util.Assert;
import org.springframework.util.ReflectionUtils;
import org.springframework.util.StringUtils;
import tools.jackson.databind.json.JsonMapper;

/** One consumer's {@link OutboxListener} methods, by aggregate type, event type and schema version. */
final class Handlers {
    private static final Logger LOG = LoggerFactory.getLogger(Handlers.class);
    private static final Set<Integer> JOINING = Set.of(
            TransactionDefinition.PROPAGATION_REQUIRED, TransactionDefinition.PROPAGATION_MANDATORY, TransactionDefinition.PROPAGATION_SUPPORTS);
    private static final Set<Integer> ISOLATIONS = Set.of(TransactionDefinition.ISOLATION_DEFAULT, TransactionDefinition.ISOLATION_READ_COMMITTED);
    /** Bounds the memory for ignored types, whose names come from the records. */
    private static final int MAX_LOGGED_TYPES = 1000;

    /** A listener method, and the source of each of its arguments. */
    record Handler(Object bean, Method method, List<Function<OutboxMessage, @Nullable Object>> arguments) {
        void call(OutboxMessage message) {
            try {
                IsolationCheck.watch(() -> ReflectionUtils.invokeMethod(method, bean, arguments.stream().map(argument -> argument.apply(message)).toArray()));
            } finally {
                Thread.interrupted(); // the status would fail the next listener, and each call of the Kafka client
            }
        }
    }

    /** A kind of event. The empty aggregate type stands for all. */
    private record Kind(String aggregateType, String type) {}

    private final Map<Kind, Map<Integer, Handler>> byKind = new HashMap<>();
    private final Set<Kind> ignored = ConcurrentHashMap.newKeySet();
    /** The ignored types that no aggregate type has a listener for, as the bytes of a header. */
    private final Set<ByteBuffer> foreign = ConcurrentHashMap.newKeySet();
    private final String consumer;
    private final ConfigurableBeanFactory beans;
    private final PlatformTransactionManager manager;
    private final JsonMapper json;
    private String types = "{}";

    Handlers(String consumer, ConfigurableBeanFactory beans, PlatformTransactionManager manager, JsonMapper json) {
        this.consumer = consumer;
        this.beans = beans;
        this.manager = manager;
        this.json = json;
    }

    /** Resolves the placeholders and expressions of an annotation's attribute. An expression can have several values. */
    static List<String> resolve(ConfigurableBeanFactory beans, String attribute) {
        String text = beans.resolveEmbeddedValue(attribute);
        Assert.state(text != null && !text.contains("${"), "@OutboxListener has the unresolved placeholder " + attribute);
        Object value = beans.getBeanExpressionResolver().evaluate(text, new BeanExpressionContext(beans, null));
        Assert.state(value != null, "@OutboxListener has the expression " + attribute + ", whose value is null");
        return value instanceof String single ? List.of(single) : List.of(beans.getTypeConverter().convertIfNecessary(value, String[].class));
    }

    /** Adds a method of the bean's class, or refuses it if it would not run as its annotations say. */
    void add(Object bean, Class<?> type, Method method, OutboxListener listener) {
        String name = "@OutboxListener " + type.getName() + "." + method.getName();
        boolean async = AnnotatedElementUtils.hasAnnotation(method, Async.class) || AnnotatedElementUtils.hasAnnotation(type, Async.class);
        Assert.state(!async && method.getReturnType() == void.class, name + " must be synchronous and return void");
        checkTransaction(name, new AnnotationTransactionAttributeSource(false).getTransactionAttribute(method, type));
        Transactional own = AnnotatedElementUtils.findMergedAnnotation(method, Transactional.class); // a class's readOnly is meant for its queries
        Assert.state(own == null || !own.readOnly(), name + " runs in a transaction that writes. Remove its readOnly, which would have no effect");
        Assert.state(Arrays.stream(method.getParameterTypes()).filter(parameter -> parameter != OutboxMessage.class).count() <= 1,
                name + " may take only an OutboxMessage and the payload");
        List<Kind> kinds = Arrays.stream(listener.value()).flatMap(attribute -> resolve(beans, attribute).stream()).flatMap(
                eventType -> resolve(beans, listener.aggregateType()).stream().map(aggregateType -> new Kind(aggregateType, eventType))).toList();
        Assert.state(!kinds.isEmpty() && listener.schemaVersions().length > 0, name + " needs an event type and a schema version");
        Handler handler = new Handler(bean, AopUtils.selectInvocableMethod(method, bean.getClass()), toArguments(type, method));
        ReflectionUtils.makeAccessible(handler.method());
        for (Kind kind : kinds) {
            for (int version : listener.schemaVersions()) {
                Handler other = byKind.computeIfAbsent(kind, key -> new HashMap<>()).put(version, handler);
                Assert.state(other == null, () -> name + " has the same event type and schema version as " + other.method());
            }
        }
        types = JsonMapper.shared().writeValueAsString(byKind.keySet().stream()
                .collect(Collectors.groupingBy(Kind::type, Collectors.mapping(Kind::aggregateType, Collectors.toList()))));
    }

    private void checkTransaction(String name, @Nullable TransactionAttribute attribute) {
        if (attribute == null) {
            return;
        }
        String qualifier = attribute.getQualifier();
        boolean sameManager = !StringUtils.hasText(qualifier)
                || BeanFactoryAnnotationUtils.qualifiedBeanOfType(beans, PlatformTransactionManager.class, beans.resolveEmbeddedValue(qualifier)) == manager;
        Assert.state(sameManager && JOINING.contains(attribute.getPropagationBehavior()),
                name + " must run in the consumer's transaction. Remove its @Transactional");
        Assert.state(ISOLATIONS.contains(attribute.getIsolationLevel()),
                name + " runs at the isolation level READ COMMITTED. Remove its isolation, and lock the rows that it reads");
    }

    private List<Function<OutboxMessage, @Nullable Object>> toArguments(Class<?> type, Method method) {
        return Arrays.stream(BridgeMethodResolver.findBridgedMethod(method).getGenericParameterTypes())
                .<Function<OutboxMessage, @Nullable Object>>map(parameter -> {
                    if (parameter == OutboxMessage.class) {
                        return message -> message;
                    }
                    PayloadReader reader = new PayloadReader(json, GenericTypeResolver.resolveType(parameter, type));
                    return message -> reader.read(message.payload());
                }).toList();
    }

    boolean isEmpty() {
        return byKind.isEmpty();
    }

    /** Returns the aggregate types of each event type, as the JSON that the SQL functions take. */
    String types() {
        return types;
    }

    /** Returns the handler of an event that is to be applied. It throws if there is none, because only the SQL may ignore an event. */
    Handler find(OutboxMessage message) {
        Kind kind = new Kind(message.aggregateType(), message.type());
        Map<Integer, Handler> versions = byKind.getOrDefault(kind, byKind.get(new Kind("", message.type())));
        if (versions != null) {
            Handler handler = versions.get(message.schemaVersion());
            Assert.state(handler != null, () -> "No @OutboxListener reads schema version " + message.schemaVersion() + " of " + message.type());
            return handler;
        }
        Assert.state(!message.type().isEmpty(), "The record has no event type. If its topic has only one, add \"\" to that @OutboxListener");
        throw new IllegalStateException("The event has failed before, and no @OutboxListener has its type " + message.type());
    }

    /** Reports whether a header names a type that was ignored before. It is a guess, and the database decides. */
    boolean seemsIgnored(ConsumerRecord<byte[], byte[]> record) {
        return !foreign.isEmpty()
                && Arrays.stream(record.headers().toArray()).anyMatch(header -> header.value() != null && foreign.contains(ByteBuffer.wrap(header.value())));
    }

    /** Logs an ignored event if its type has lately had a listener, and otherwise the type once. */
    void logIgnored(Row row) {
        Kind kind = new Kind(row.message().aggregateType(), row.message().type());
        if ("unhandled".equals(row.reason())) {
            LOG.warn("Consumer {} has ignored event {} of {} {}, because no instance has an @OutboxListener for its type {} any longer",
                    consumer, row.message().id(), kind.aggregateType(), row.message().aggregateId(), kind.type());
        } else if (ignored.size() < MAX_LOGGED_TYPES && ignored.add(kind)) {
            if (byKind.keySet().stream().noneMatch(handled -> handled.type().equals(kind.type()))) {
                foreign.add(StandardCharsets.UTF_8.encode(kind.type()));
            }
            LOG.warn("Consumer {} ignores the events of type {} of {}, because no @OutboxListener has that type", consumer, kind.type(), kind.aggregateType());
        }
    }
}
