package io.github.walpost.spring;

import java.lang.reflect.Method;
import java.lang.reflect.Type;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.annotation.BeanFactoryAnnotationUtils;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.scheduling.annotation.Async;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.util.Assert;
import org.springframework.util.ReflectionUtils;
import org.springframework.util.StringUtils;
import tools.jackson.databind.json.JsonMapper;

/** One consumer's {@link OutboxListener} methods, by event type and schema version. */
final class Handlers {
    private static final Set<Integer> JOINING = Set.of(
            TransactionDefinition.PROPAGATION_REQUIRED, TransactionDefinition.PROPAGATION_MANDATORY, TransactionDefinition.PROPAGATION_SUPPORTS);

    private record Handler(Object bean, Method method) {}

    private final Map<String, Map<Integer, Handler>> byType = new HashMap<>();
    private final BeanFactory beans;
    private final PlatformTransactionManager manager;
    private final JsonMapper json;

    Handlers(BeanFactory beans, PlatformTransactionManager manager, JsonMapper json) {
        this.beans = beans;
        this.manager = manager;
        this.json = json;
    }

    /** Adds a method of the bean's class, or refuses it if its work could end up outside the consumer's transaction. */
    void add(Object bean, Class<?> type, Method method, OutboxListener listener) {
        String name = "@OutboxListener " + type.getName() + "." + method.getName();
        boolean async = AnnotatedElementUtils.hasAnnotation(method, Async.class) || AnnotatedElementUtils.hasAnnotation(type, Async.class);
        Assert.state(!async && method.getReturnType() == void.class, name + " must be synchronous and return void");
        Assert.state(joinsTransaction(type, method), name + " must run in the consumer's transaction. Remove its @Transactional");
        Assert.state(Arrays.stream(method.getParameterTypes()).filter(parameter -> parameter != OutboxMessage.class).count() <= 1,
                name + " may take only an OutboxMessage and the payload");
        Assert.state(listener.value().length > 0 && listener.schemaVersions().length > 0, name + " needs an event type and a schema version");
        Handler handler = new Handler(bean, AopUtils.selectInvocableMethod(method, bean.getClass()));
        ReflectionUtils.makeAccessible(handler.method());
        for (String eventType : listener.value()) {
            for (int version : listener.schemaVersions()) {
                Handler other = byType.computeIfAbsent(eventType, key -> new HashMap<>()).put(version, handler);
                Assert.state(other == null, () -> name + " has the same event type and schema version as " + other.method());
            }
        }
    }

    private boolean joinsTransaction(Class<?> type, Method method) {
        TransactionAttribute attribute = new AnnotationTransactionAttributeSource(false).getTransactionAttribute(method, type);
        if (attribute == null) {
            return true;
        }
        String qualifier = attribute.getQualifier();
        return JOINING.contains(attribute.getPropagationBehavior()) && (!StringUtils.hasText(qualifier)
                || BeanFactoryAnnotationUtils.qualifiedBeanOfType(beans, PlatformTransactionManager.class, qualifier) == manager);
    }

    boolean isEmpty() {
        return byType.isEmpty();
    }

    /** Calls the event's method, and reports whether it has one. */
    boolean call(OutboxMessage message) {
        Map<Integer, Handler> versions = byType.get(message.type());
        if (versions == null) {
            Assert.state(!message.type().isEmpty(), "The record has no event type. If its topic has only one, add \"\" to that @OutboxListener");
            return false;
        }
        Handler handler = versions.get(message.schemaVersion());
        Assert.state(handler != null, () -> "No @OutboxListener reads schema version " + message.schemaVersion() + " of " + message.type());
        Object[] arguments = Arrays.stream(handler.method().getGenericParameterTypes()).map(type -> toArgument(message, type)).toArray();
        ReflectionUtils.invokeMethod(handler.method(), handler.bean(), arguments);
        return true;
    }

    private @Nullable Object toArgument(OutboxMessage message, Type type) {
        if (type == OutboxMessage.class) {
            return message;
        }
        if (type == byte[].class || message.payload() == null) {
            return message.payload();
        }
        return json.readValue(message.payload(), json.constructType(type));
    }
}
