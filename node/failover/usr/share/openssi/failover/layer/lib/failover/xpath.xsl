<!-- For xpath: xsltproc evaluates a parameter as an expression on the document. -->
<stylesheet version="1.0" xmlns="http://www.w3.org/1999/XSL/Transform">
<output method="text"/>
<param name="answer"/>
<template match="/"><value-of select="$answer"/></template>
</stylesheet>
