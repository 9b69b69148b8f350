package io.github.walpost.spring;

import java.lang.reflect.Method;
import java.util.Set;
import org.aopalliance.aop.Advice;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.Pointcut;
import org.springframework.aop.PointcutAdvisor;
import org.springframework.aop.support.StaticMethodMatcherPointcut;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.interceptor.TransactionAttributeSource;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;

/**
 * Fails a {@code @Transactional} method that asks for more than READ COMMITTED and has joined a listener's transaction.
 * Spring would ignore that level. The advice can run inside or outside Spring's, so the propagation decides whether a method joins.
 */
final class IsolationCheck extends StaticMethodMatcherPointcut implements PointcutAdvisor, MethodInterceptor {
    /** The name of a transaction while a listener runs in it. A transaction that begins meanwhile has another name. */
    private static final String LISTENER_TRANSACTION = "@OutboxListener";
    private static final Set<Integer> HIGHER_LEVELS = Set.of(TransactionDefinition.ISOLATION_REPEATABLE_READ, TransactionDefinition.ISOLATION_SERIALIZABLE);

    private static final Set<Integer> JOINING = Set.of(TransactionDefinition.PROPAGATION_REQUIRED, TransactionDefinition.PROPAGATION_MANDATORY,
            TransactionDefinition.PROPAGATION_SUPPORTS, TransactionDefinition.PROPAGATION_NESTED);

    private final @Nullable TransactionAttributeSource attributes;

    IsolationCheck(@Nullable TransactionAttributeSource attributes) {
        this.attributes = attributes;
    }

    /** Runs a listener, whose calls are then checked. */
    static void watch(Runnable listener) {
        String before = TransactionSynchronizationManager.getCurrentTransactionName();
        TransactionSynchronizationManager.setCurrentTransactionName(LISTENER_TRANSACTION);
        try {
            listener.run();
        } finally {
            TransactionSynchronizationManager.setCurrentTransactionName(before);
        }
    }

    @Override
    public boolean matches(Method method, Class<?> type) {
        TransactionDefinition definition = attributes == null || !attributes.isCandidateClass(type) ? null : attributes.getTransactionAttribute(method, type);
        return definition != null && HIGHER_LEVELS.contains(definition.getIsolationLevel()) && JOINING.contains(definition.getPropagationBehavior());
    }

    @Override
    public @Nullable Object invoke(MethodInvocation call) throws Throwable {
        Assert.state(!LISTENER_TRANSACTION.equals(TransactionSynchronizationManager.getCurrentTransactionName()),
                () -> ClassUtils.getQualifiedMethodName(call.getMethod()) + " asks for a higher isolation level than READ COMMITTED, at which a "
                        + "listener's transaction runs. Call a method without that isolation, and lock the rows that it reads");
        return call.proceed();
    }

    @Override
    public Pointcut getPointcut() {
        return this;
    }

    @Override
    public Advice getAdvice() {
        return this;
    }
}
