<?xml version="1.0"?>
<!DOCTYPE module PUBLIC "-//Checkstyle//DTD Checkstyle Configuration 1.3//EN" "https://checkstyle.org/dtds/configuration_1_3.dtd">
<!-- Checks that the compiler and the formatter do not cover. -->
<module name="Checker">
  <property name="severity" value="error"/>
  <module name="FileLength">
    <property name="max" value="620"/>
  </module>
  <module name="TreeWalker">
    <module name="MissingJavadocType">
      <property name="scope" value="protected"/>
    </module>
    <module name="MissingJavadocMethod">
      <property name="scope" value="protected"/>
      <!-- Excludes compact constructors, where JDK 17's javadoc would require the record's parameters again. -->
      <property name="tokens" value="METHOD_DEF, CTOR_DEF, ANNOTATION_FIELD_DEF"/>
    </module>
    <module name="JavadocVariable">
      <property name="accessModifiers" value="public, protected"/>
    </module>
    <module name="JavadocMethod">
      <property name="accessModifiers" value="public, protected"/>
    </module>
    <module name="JavadocStyle">
      <property name="scope" value="protected"/>
    </module>
    <module name="AvoidStarImport"/>
    <module name="UnusedImports"/>
    <module name="EqualsHashCode"/>
    <module name="StringLiteralEquality"/>
    <module name="ModifiedControlVariable"/>
    <module name="NestedTryDepth"/>
    <module name="InnerAssignment"/>
    <module name="OneStatementPerLine"/>
    <module name="UnnecessarySemicolonInEnumeration"/>
    <module name="MutableException"/>
    <module name="IllegalCatch">
      <property name="illegalClassNames" value="java.lang.Throwable, Throwable"/>
    </module>
  </module>
</module>
